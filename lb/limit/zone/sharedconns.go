package zone

import (
	"maps"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/loadsync"
)

// sharedConns connects a limit_conn_zone with the sync parameter to the other processes of the cluster. It implements loadsync.Zone.
type sharedConns struct {
	zone        *ConnCounts
	notify      atomic.Pointer[func(time.Duration)]
	isReportDue atomic.Bool
	maxDelay    atomic.Int64 // how long a change may take to reach another process, in ns

	hasCounts atomic.Bool // of the other processes, or AwaitRemoteCounts has given up
}

const (
	maxRemoteCountsWait      = 500 * time.Millisecond
	remoteCountsPollInterval = 5 * time.Millisecond
)

// sharedShard is the part of a sharedConns for one shard, whose lock guards it.
type sharedShard struct {
	owner *sharedConns
	// unreported holds the change of each count since the last report. A connection that has begun and ended since leaves nothing.
	unreported map[Key]int64
	remote     map[Key]int64
}

// SetShared turns counting across the cluster on or off, and returns the zone's state for that, or nil. It must not be called concurrently.
func (z *ConnCounts) SetShared(on bool) loadsync.Zone {
	if on {
		z.shared.CompareAndSwap(nil, &sharedConns{zone: z})
		return z.shared.Load()
	}
	if z.shared.Swap(nil) != nil {
		z.eachShard(func(s *connectionShard) { s.shared = nil })
	}
	return nil
}

func (z *ConnCounts) eachShard(visit func(*connectionShard)) {
	for i := range z.shards {
		z.shards[i].withLock(visit)
	}
}

func (s *connectionShard) withLock(visit func(*connectionShard)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	visit(s)
}

// AwaitRemoteCounts delays the first requests of a process until it knows the connections of the others.
func (z *ConnCounts) AwaitRemoteCounts() {
	c := z.shared.Load()
	if c == nil || c.hasCounts.Load() {
		return
	}
	for start := time.Now(); !c.hasCounts.Load() && time.Since(start) < maxRemoteCountsWait; {
		time.Sleep(remoteCountsPollInterval)
	}
	c.hasCounts.Store(true)
}

// RemoteDelay returns for how long connections that have ended on other nodes may still count for key.
func (z *ConnCounts) RemoteDelay(key Key) (delay time.Duration) {
	z.shard(&key).withLock(func(s *connectionShard) {
		if s.shared.remoteCount(key) > 0 {
			delay = time.Duration(s.shared.owner.maxDelay.Load())
		}
	})
	return delay
}

// remoteCount returns the connections of the other processes. s may be nil.
func (s *sharedShard) remoteCount(key Key) int {
	if s == nil {
		return 0
	}
	return int(s.remote[key])
}

func (s *sharedShard) addChange(key Key, n int64) {
	loadsync.Count{Key: key, N: s.unreported[key] + n}.StoreIn(s.unreported)
	if c := s.owner; !c.isReportDue.Load() && !c.isReportDue.Swap(true) {
		(*c.notify.Load())(loadsync.MaxPause)
	}
}

// Attach implements loadsync.Zone.
func (c *sharedConns) Attach(notify func(time.Duration)) {
	c.notify.Store(&notify)
	c.zone.eachShard(func(s *connectionShard) {
		if c.zone.shared.Load() != c {
			return
		}
		if s.shared == nil {
			s.shared = &sharedShard{owner: c, remote: map[Key]int64{}}
		}
		s.shared.unreported = map[Key]int64{}
		for key, n := range s.connsByKey {
			s.shared.unreported[key] = int64(n)
		}
	})
}

// Report implements loadsync.Zone.
func (c *sharedConns) Report(r *loadsync.ZoneReport, _ loadsync.Status) bool {
	c.isReportDue.Store(false)
	r.Pause = loadsync.MaxPause
	c.zone.eachShard(func(s *connectionShard) {
		if s.shared == nil {
			return
		}
		for key := range s.shared.unreported {
			r.Counts = append(r.Counts, loadsync.Count{Key: key, N: int64(s.connsByKey[key])})
		}
		clear(s.shared.unreported)
	})
	return len(r.Counts) > 0
}

// Apply implements loadsync.Zone. It stores at most as many keys of other processes as the zone has room for its own.
func (c *sharedConns) Apply(u *loadsync.ZoneUpdate, status loadsync.Status) {
	c.maxDelay.Store(int64(2*max(loadsync.MaxPause, status.Interval) + 2*status.RoundTrip))
	if u.AllCounts {
		c.dropRemoteCountsExcept(u.Counts)
		defer c.hasCounts.Store(true)
	}
	for _, count := range u.Counts {
		c.zone.shard(&count.Key).withLock(func(s *connectionShard) {
			if s.shared != nil && (len(s.shared.remote) < s.maxKeys || s.shared.remote[count.Key] != 0) {
				count.StoreIn(s.shared.remote)
			}
		})
	}
}

func (c *sharedConns) dropRemoteCountsExcept(kept []loadsync.Count) {
	isKept := make(map[Key]bool, len(kept))
	for _, count := range kept {
		isKept[count.Key] = true
	}
	c.zone.eachShard(func(s *connectionShard) {
		if s.shared != nil {
			maps.DeleteFunc(s.shared.remote, func(key Key, _ int64) bool { return !isKept[key] })
		}
	})
}
