// Package statuszone collects request and TLS handshake statistics for the zones named by the status_zone directive.
package statuszone

import (
	"sync"
	"sync/atomic"
)

// numShards is the number of copies of each counter, which reduces contention between CPUs.
const numShards = 8

// Zone counts requests. It is safe for concurrent use. BeginRequest, EndRequest and RecordRequest do nothing on a nil
// Zone.
type Zone struct {
	shards [numShards]atomic.Pointer[counterShard] // each is allocated on first use
	TLS    TLSCounters
}

// counterShard holds the counters for a subset of connections. It fills one cache line.
type counterShard struct {
	activeRequests atomic.Int64

	mu                sync.Mutex
	bytesReceived     int64
	bytesSent         int64
	discardedRequests uint64
	statuses          []statusCount // a zone has few distinct statuses, so the search is linear
}

type statusCount struct {
	status int
	n      uint64
}

// Statuses from minStatus to maxStatus are counted individually.
const minStatus, maxStatus = 100, 599

// statusesPerCacheLine is the initial capacity of counterShard.statuses, so that two shards share no cache line.
const statusesPerCacheLine = 4

// addResponses counts n responses. s.mu must be held.
func (s *counterShard) addResponses(status int, n uint64) {
	for i := range s.statuses {
		if s.statuses[i].status == status {
			s.statuses[i].n += n
			return
		}
	}
	s.statuses = append(s.statuses, statusCount{status, n})
}

// shard returns the counters for a connection number.
func (z *Zone) shard(conn uint64) *counterShard {
	p := &z.shards[conn%numShards]
	if p.Load() == nil {
		p.CompareAndSwap(nil, &counterShard{statuses: make([]statusCount, 0, statusesPerCacheLine)})
	}
	return p.Load()
}

// eachShard calls f with each shard that is in use, locked.
func (z *Zone) eachShard(f func(*counterShard)) {
	for i := range z.shards {
		if s := z.shards[i].Load(); s != nil {
			s.withLock(f)
		}
	}
}

func (s *counterShard) withLock(f func(*counterShard)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s)
}

// WasUsed reports whether the zone has had a request, even before the last Reset.
func (z *Zone) WasUsed() (used bool) {
	z.eachShard(func(*counterShard) { used = true })
	return used
}

// BeginRequest counts a request as active in the zone. conn, the connection number, selects the counter shard.
func (z *Zone) BeginRequest(conn uint64) {
	if z != nil {
		z.shard(conn).activeRequests.Add(1)
	}
}

// RequestResult describes a finished request.
type RequestResult struct {
	Status                   int
	Responded                bool // at least part of a response was sent
	BytesReceived, BytesSent int64
}

// EndRequest records the end of a request for which BeginRequest was called.
func (z *Zone) EndRequest(conn uint64, d RequestResult) {
	if z == nil {
		return
	}
	z.shard(conn).activeRequests.Add(-1)
	z.RecordRequest(conn, d)
}

// RecordRequest records a finished request for which BeginRequest was not called.
func (z *Zone) RecordRequest(conn uint64, d RequestResult) {
	if z == nil {
		return
	}
	s := z.shard(conn)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytesReceived += d.BytesReceived
	s.bytesSent += d.BytesSent
	if d.Responded && minStatus <= d.Status && d.Status <= maxStatus {
		s.addResponses(d.Status, 1)
	} else {
		s.discardedRequests++
	}
}

// Counts is a snapshot of a zone's counters.
type Counts struct {
	Processing int64
	Received   int64 // bytes from clients
	Sent       int64 // bytes to clients
	Discarded  uint64
	Statuses   map[int]uint64 // responses by status code
}

// Requests returns the total number of requests, including active ones.
func (c *Counts) Requests() uint64 {
	n := c.Discarded + uint64(max(c.Processing, 0))
	for _, m := range c.Statuses {
		n += m
	}
	return n
}

// Counts returns the counters since the last Reset.
func (z *Zone) Counts() Counts {
	c := Counts{Statuses: map[int]uint64{}}
	z.eachShard(func(s *counterShard) {
		c.Processing += s.activeRequests.Load()
		c.Received += s.bytesReceived
		c.Sent += s.bytesSent
		c.Discarded += s.discardedRequests
		for _, count := range s.statuses {
			c.Statuses[count.status] += count.n
		}
	})
	return c
}

// Reset zeroes the counters, except for the number of active requests.
func (z *Zone) Reset() {
	z.eachShard(func(s *counterShard) {
		s.bytesReceived = 0
		s.bytesSent = 0
		s.discardedRequests = 0
		s.statuses = s.statuses[:0]
	})
	z.TLS.Reset()
}

// Snapshot holds a zone's counters for the new process during an upgrade.
type Snapshot struct {
	Counts
	TLS []uint64
}

// Save returns the zone's counters.
func (z *Zone) Save() Snapshot { return Snapshot{z.Counts(), z.TLS.Save()} }

// Load adds the old process's counters, except for its active requests.
func (z *Zone) Load(saved Snapshot) {
	z.TLS.Load(saved.TLS)
	if saved.Requests() == 0 {
		return
	}
	z.shard(0).withLock(func(s *counterShard) {
		s.bytesReceived += saved.Received
		s.bytesSent += saved.Sent
		s.discardedRequests += saved.Discarded
		for status, n := range saved.Statuses {
			if minStatus <= status && status <= maxStatus {
				s.addResponses(status, n)
			}
		}
	})
}
