// Package statuszone collects request and TLS handshake statistics for the zones named by the status_zone directive.
package statuszone

import "sync/atomic"

// numShards is the number of copies of each counter, which reduces contention between CPUs.
const numShards = 8

// Zone counts requests. It is safe for concurrent use. Begin, End and Count do nothing on a nil Zone.
type Zone struct {
	shards [numShards]shard
	TLS    TLS
}

// shard holds the counters for a subset of connections. It is padded by a cache line to avoid false sharing.
type shard struct {
	processing atomic.Int64
	received   atomic.Int64
	sent       atomic.Int64
	discarded  atomic.Uint64
	classes    [(lastStatus + 1 - firstStatus) / 100]atomic.Pointer[statusClass] // allocated at first use: all of them take 32 KB per zone
	_          [64]byte
}

// Statuses from firstStatus to lastStatus are counted individually.
const firstStatus, lastStatus = 100, 599

// statusClass counts the statuses of one class, such as 2xx.
type statusClass [100]atomic.Uint64

// counter returns the counter of a status.
func (s *shard) counter(status int) *atomic.Uint64 {
	c := &s.classes[(status-firstStatus)/100]
	if c.Load() == nil {
		c.CompareAndSwap(nil, new(statusClass))
	}
	return &c.Load()[status%100]
}

// counters yields the counters that exist, with their statuses.
func (s *shard) counters(yield func(int, *atomic.Uint64) bool) {
	for i := range s.classes {
		c := s.classes[i].Load()
		for j := 0; c != nil && j < len(c); j++ {
			if !yield(firstStatus+100*i+j, &c[j]) {
				return
			}
		}
	}
}

// Begin records the start of a request on the connection with the given number.
func (z *Zone) Begin(conn uint64) {
	if z != nil {
		z.shards[conn%numShards].processing.Add(1)
	}
}

// Result describes a finished request.
type Result struct {
	Status         int
	Responded      bool // at least part of a response was sent
	Received, Sent int64
}

// End records the end of a request for which Begin was called.
func (z *Zone) End(conn uint64, d Result) {
	if z == nil {
		return
	}
	z.shards[conn%numShards].processing.Add(-1)
	z.Count(conn, d)
}

// Count records a finished request for which Begin was not called.
func (z *Zone) Count(conn uint64, d Result) {
	if z == nil {
		return
	}
	s := &z.shards[conn%numShards]
	s.received.Add(d.Received)
	s.sent.Add(d.Sent)
	if d.Responded && firstStatus <= d.Status && d.Status <= lastStatus {
		s.counter(d.Status).Add(1)
	} else {
		s.discarded.Add(1)
	}
}

// Counts is a snapshot of a zone's counters.
type Counts struct {
	Processing int64
	Received   int64 // bytes
	Sent       int64 // bytes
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
		c.Processing += s.processing.Load()
		c.Received += s.received.Load()
		c.Sent += s.sent.Load()
		c.Discarded += s.discarded.Load()
		for status, counter := range s.counters {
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
		s.received.Store(0)
		s.sent.Store(0)
		s.discarded.Store(0)
		for _, counter := range s.counters {
			counter.Store(0)
		}
	}
	z.TLS.Reset()
}

// Saved holds a zone's counters for the new process during an upgrade.
type Saved struct {
	Counts
	TLS []uint64
}

// Save returns the zone's counters.
func (z *Zone) Save() Saved { return Saved{z.Counts(), z.TLS.Save()} }

// Load adds the old process's counters, except for its active requests.
func (z *Zone) Load(saved Saved) {
	s := &z.shards[0]
	s.received.Add(saved.Received)
	s.sent.Add(saved.Sent)
	s.discarded.Add(saved.Discarded)
	for status, n := range saved.Statuses {
		if firstStatus <= status && status <= lastStatus {
			s.counter(status).Add(n)
		}
	}
	z.TLS.Load(saved.TLS)
}
