package cache

import (
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// Zone holds the state of one proxy_cache_path: the store, in-flight fetches and counters. It survives reloads.
type Zone struct {
	*store.Zone
	fetches   fetchGroup
	refreshes refreshGroup
	counters  [request.NumCacheStatuses]counter
	refs      int // guarded by Set.mu
	set       *Set
}

// counter counts the responses with one cache status.
type counter struct {
	responses, bytes             atomic.Int64
	responsesStored, bytesStored atomic.Int64 // the subset that was stored
}

// Count is a snapshot of the counters for one cache status.
type Count struct {
	Responses, Bytes         int64
	ResponsesKept, BytesKept int64 // fetched responses that were stored
}

// CountFor returns the number of responses and bytes with cache status s.
func (z *Zone) CountFor(s request.CacheStatus) Count {
	c := &z.counters[s]
	return Count{c.responses.Load(), c.bytes.Load(), c.responsesStored.Load(), c.bytesStored.Load()}
}

// ResetCounts sets all counters to zero.
func (z *Zone) ResetCounts() {
	for i := range z.counters {
		c := &z.counters[i]
		for _, n := range []*atomic.Int64{&c.responses, &c.bytes, &c.responsesStored, &c.bytesStored} {
			n.Store(0)
		}
	}
}

// Counts returns all counters, indexed by cache status, for handover to the new process.
func (z *Zone) Counts() []Count {
	list := make([]Count, request.NumCacheStatuses)
	for s := range list {
		list[s] = z.CountFor(request.CacheStatus(s))
	}
	return list
}

// AddCounts adds the counters of the old process.
func (z *Zone) AddCounts(list []Count) {
	for s := range min(len(list), len(z.counters)) {
		c := &z.counters[s]
		c.responses.Add(list[s].Responses)
		c.bytes.Add(list[s].Bytes)
		c.responsesStored.Add(list[s].ResponsesKept)
		c.bytesStored.Add(list[s].BytesKept)
	}
}

// Set holds the zones of one balancer. The zero value is ready to use, and a Set is safe for concurrent use.
type Set struct {
	stores store.Set
	mu     sync.Mutex
	zones  map[*store.Zone]*Zone

	onPurge atomic.Pointer[PurgeFunc] // nil until the first upgrade
}

// PauseEviction pauses or resumes eviction in all zones. See store.Set.PauseEviction.
func (s *Set) PauseEviction(on bool) { s.stores.PauseEviction(on) }

// Open returns the zone for a directory, creating it if needed. Each Open must be matched by a Close. See
// store.Set.Open.
func (s *Set) Open(o store.Options) (*Zone, error) {
	storeZone, err := s.stores.Open(o)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	z := s.zones[storeZone]
	if z == nil {
		z = &Zone{Zone: storeZone, set: s}
		if s.zones == nil {
			s.zones = map[*store.Zone]*Zone{}
		}
		s.zones[storeZone] = z
	}
	z.refs++
	return z, nil
}

// Close releases the reference obtained by Open.
func (z *Zone) Close() {
	z.set.mu.Lock()
	z.refs--
	last := z.refs == 0
	if last {
		delete(z.set.zones, z.Zone)
	}
	z.set.mu.Unlock()
	if last {
		z.refreshes.cancelAndWait()
	}
	z.Zone.Close()
}

// recordResponse counts a served response.
func (z *Zone) recordResponse(s request.CacheStatus, bytes int64) {
	c := &z.counters[s]
	c.responses.Add(1)
	c.bytes.Add(bytes)
}

// recordStored counts a stored response.
func (z *Zone) recordStored(s request.CacheStatus, bytes int64) {
	c := &z.counters[s]
	c.responsesStored.Add(1)
	c.bytesStored.Add(bytes)
}
