// Package statuszone counts the requests of the zones that `status_zone` names, for whoever watches weir.
package statuszone

import "sync/atomic"

// shards is how many counters stand for one, so that processors do not wait for each other's.
const shards = 8

// Zone counts requests. Its methods may be called by many goroutines, and on a nil Zone, which counts nothing.
type Zone struct {
	shards [shards]shard
	TLS    TLS
}

// shard is the part of the counters that some connections have. It ends in a line of the processor's cache that is nobody
// else's.
type shard struct {
	processing atomic.Int64
	received   atomic.Int64
	sent       atomic.Int64
	discarded  atomic.Uint64
	classes    [(lastStatus + 1 - firstStatus) / 100]atomic.Pointer[class] // allocated at first use: all of them take 32 KB per zone
	_          [64]byte
}

// Statuses from firstStatus to lastStatus are counted one by one.
const firstStatus, lastStatus = 100, 599

// class counts the statuses of one class, such as 2xx.
type class [100]atomic.Uint64

// counter returns the counter of a status.
func (s *shard) counter(status int) *atomic.Uint64 {
	c := &s.classes[(status-firstStatus)/100]
	if c.Load() == nil {
		c.CompareAndSwap(nil, new(class))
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

// Begin notes a request of a connection, by its number.
func (z *Zone) Begin(conn uint64) {
	if z != nil {
		z.shards[conn%shards].processing.Add(1)
	}
}

// Done is what came of a request.
type Done struct {
	Status         int
	Answered       bool // it got a reply, or a part of one
	Received, Sent int64
}

// End notes the end of a request that began.
func (z *Zone) End(conn uint64, d Done) {
	if z == nil {
		return
	}
	z.shards[conn%shards].processing.Add(-1)
	z.Count(conn, d)
}

// Count notes a request that has ended, and did not begin.
func (z *Zone) Count(conn uint64, d Done) {
	if z == nil {
		return
	}
	s := &z.shards[conn%shards]
	s.received.Add(d.Received)
	s.sent.Add(d.Sent)
	if d.Answered && firstStatus <= d.Status && d.Status <= lastStatus {
		s.counter(d.Status).Add(1)
	} else {
		s.discarded.Add(1)
	}
}

// Counts are those of a zone at one moment.
type Counts struct {
	Processing int64
	Received   int64 // bytes
	Sent       int64 // bytes
	Discarded  uint64
	Statuses   map[int]uint64 // replies by their status
}

// Requests is how many there were.
func (c *Counts) Requests() uint64 {
	n := c.Discarded + uint64(max(c.Processing, 0))
	for _, m := range c.Statuses {
		n += m
	}
	return n
}

// Counts returns what was counted since the last Reset.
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

// Reset sets the counters back. Requests in work stay counted as such.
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

// Saved is what a zone has counted, for the process that takes this one's place.
type Saved struct {
	Counts
	TLS []uint64
}

// Save returns what the zone has counted.
func (z *Zone) Save() Saved { return Saved{z.Counts(), z.TLS.Save()} }

// Load adds what the process before this one has counted. Its requests in work stay its own.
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
