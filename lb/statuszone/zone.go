// Package statuszone collects request and TLS handshake statistics for the zones named by the status_zone directive.
package statuszone

import "sync/atomic"

// numShards is the number of copies of each counter, which reduces contention between CPUs.
const numShards = 8

// Zone counts requests. It is safe for concurrent use. BeginRequest, EndRequest and RecordRequest do nothing on a nil
// Zone.
type Zone struct {
	shards [numShards]counterShard
	TLS    TLSCounters
}

// counterShard holds the counters for a subset of connections. It is padded by a cache line to avoid false sharing.
type counterShard struct {
	activeRequests    atomic.Int64
	bytesReceived     atomic.Int64
	bytesSent         atomic.Int64
	discardedRequests atomic.Uint64
	// Allocated on first use, because all classes together take 32 KB per zone.
	statusClasses [(maxStatus + 1 - minStatus) / 100]atomic.Pointer[statusClassCounters]
	_             [64]byte
}

// Statuses from minStatus to maxStatus are counted individually.
const minStatus, maxStatus = 100, 599

// statusClassCounters counts the statuses of one class, such as 2xx.
type statusClassCounters [100]atomic.Uint64

func (s *counterShard) statusCounter(status int) *atomic.Uint64 {
	c := &s.statusClasses[(status-minStatus)/100]
	if c.Load() == nil {
		c.CompareAndSwap(nil, new(statusClassCounters))
	}
	return &c.Load()[status%100]
}

// statusCounters yields each HTTP status and its counter, skipping status classes that have not been allocated.
func (s *counterShard) statusCounters(yield func(int, *atomic.Uint64) bool) {
	for i := range s.statusClasses {
		c := s.statusClasses[i].Load()
		for j := 0; c != nil && j < len(c); j++ {
			if !yield(minStatus+100*i+j, &c[j]) {
				return
			}
		}
	}
}

// BeginRequest counts a request as active in the zone. conn, the connection number, selects the counter shard.
func (z *Zone) BeginRequest(conn uint64) {
	if z != nil {
		z.shards[conn%numShards].activeRequests.Add(1)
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
	z.shards[conn%numShards].activeRequests.Add(-1)
	z.RecordRequest(conn, d)
}

// RecordRequest records a finished request for which BeginRequest was not called.
func (z *Zone) RecordRequest(conn uint64, d RequestResult) {
	if z == nil {
		return
	}
	s := &z.shards[conn%numShards]
	s.bytesReceived.Add(d.BytesReceived)
	s.bytesSent.Add(d.BytesSent)
	if d.Responded && minStatus <= d.Status && d.Status <= maxStatus {
		s.statusCounter(d.Status).Add(1)
	} else {
		s.discardedRequests.Add(1)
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
	for i := range z.shards {
		s := &z.shards[i]
		c.Processing += s.activeRequests.Load()
		c.Received += s.bytesReceived.Load()
		c.Sent += s.bytesSent.Load()
		c.Discarded += s.discardedRequests.Load()
		for status, counter := range s.statusCounters {
			if n := counter.Load(); n > 0 {
				c.Statuses[status] += n
			}
		}
	}
	return c
}

// Reset zeroes the counters, except for the number of active requests.
func (z *Zone) Reset() {
	for i := range z.shards {
		s := &z.shards[i]
		s.bytesReceived.Store(0)
		s.bytesSent.Store(0)
		s.discardedRequests.Store(0)
		for _, counter := range s.statusCounters {
			counter.Store(0)
		}
	}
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
	s := &z.shards[0]
	s.bytesReceived.Add(saved.Received)
	s.bytesSent.Add(saved.Sent)
	s.discardedRequests.Add(saved.Discarded)
	for status, n := range saved.Statuses {
		if minStatus <= status && status <= maxStatus {
			s.statusCounter(status).Add(n)
		}
	}
	z.TLS.Load(saved.TLS)
}
