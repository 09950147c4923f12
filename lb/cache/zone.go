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
	inflightFetches   fetchGroup
	backgroundUpdates backgroundUpdateGroup
	countersByStatus  [request.NumCacheStatuses]statusCounters
	refs              int // number of ZoneSet.Open calls not yet closed; guarded by ZoneSet.mu
	zoneSet           *ZoneSet
}

// statusCounters counts the responses with one cache status.
type statusCounters struct {
	responses, bytes             atomic.Int64
	responsesStored, bytesStored atomic.Int64 // the responses and bytes that were also written to the cache
}

// StatusCounts is a snapshot of the counters for one cache status.
type StatusCounts struct {
	Responses, Bytes         int64
	ResponsesKept, BytesKept int64 // the upstream responses, and their bytes, that were also written to the cache
}

// CountsForStatus returns the number of responses and bytes with cache status s.
func (z *Zone) CountsForStatus(s request.CacheStatus) StatusCounts {
	c := &z.countersByStatus[s]
	return StatusCounts{c.responses.Load(), c.bytes.Load(), c.responsesStored.Load(), c.bytesStored.Load()}
}

// ResetCounts sets all counters to zero.
func (z *Zone) ResetCounts() {
	for i := range z.countersByStatus {
		c := &z.countersByStatus[i]
		for _, n := range []*atomic.Int64{&c.responses, &c.bytes, &c.responsesStored, &c.bytesStored} {
			n.Store(0)
		}
	}
}

// Counts returns all counters, indexed by cache status, for the new process of a binary upgrade.
func (z *Zone) Counts() []StatusCounts {
	list := make([]StatusCounts, request.NumCacheStatuses)
	for s := range list {
		list[s] = z.CountsForStatus(request.CacheStatus(s))
	}
	return list
}

// AddCounts adds the counters that the old process of a binary upgrade exported with Counts.
func (z *Zone) AddCounts(list []StatusCounts) {
	for s := range min(len(list), len(z.countersByStatus)) {
		c := &z.countersByStatus[s]
		c.responses.Add(list[s].Responses)
		c.bytes.Add(list[s].Bytes)
		c.responsesStored.Add(list[s].ResponsesKept)
		c.bytesStored.Add(list[s].BytesKept)
	}
}

// ZoneSet holds the cache zones of one balancer. It is safe for concurrent use, and the zero value is ready to use.
type ZoneSet struct {
	stores store.ZoneSet
	mu     sync.Mutex
	zones  map[*store.Zone]*Zone

	purgeForwarder atomic.Pointer[PurgeForwarder]                // nil until the first binary upgrade calls SetPurgeForwarder
	purgeObserver  atomic.Pointer[func(zone string, key []byte)] // set by OnPurgeRequest; nil without a cluster
}

// PauseEviction pauses or resumes eviction in all zones. See store.ZoneSet.PauseEviction.
func (s *ZoneSet) PauseEviction(on bool) { s.stores.PauseEviction(on) }

// Open returns the zone for a directory, creating it if needed. Each Open must be matched by a Close. See
// store.ZoneSet.Open.
func (s *ZoneSet) Open(o store.Options) (*Zone, error) {
	storeZone, err := s.stores.Open(o)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	z := s.zones[storeZone]
	if z == nil {
		z = &Zone{Zone: storeZone, zoneSet: s}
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
	z.zoneSet.mu.Lock()
	z.refs--
	last := z.refs == 0
	if last {
		delete(z.zoneSet.zones, z.Zone)
	}
	z.zoneSet.mu.Unlock()
	if last {
		z.backgroundUpdates.cancelAndWait()
	}
	z.Zone.Close()
}

func (z *Zone) recordResponse(s request.CacheStatus, bytes int64) {
	c := &z.countersByStatus[s]
	c.responses.Add(1)
	c.bytes.Add(bytes)
}

func (z *Zone) recordStored(s request.CacheStatus, bytes int64) {
	c := &z.countersByStatus[s]
	c.responsesStored.Add(1)
	c.bytesStored.Add(bytes)
}
