package zone

import "sync"

// requestSize is the size in bytes that nginx uses per bucket with an IPv4 key. The actual size here is smaller.
const requestSize = 128

// bucketIdleTimeout is how long an empty, unused bucket is kept, in milliseconds.
const bucketIdleTimeout = 60_000

// Requests holds a leaky bucket per key. A bucket's level, the excess, is in thousandths of a request, rates are in
// thousandths of a request per second, and times are monotonic milliseconds. A full zone evicts the least recently used
// bucket.
type Requests struct {
	Tally
	shards []requestShard
}

type requestShard struct {
	mu      sync.Mutex
	limit   int
	index   map[Key]int32
	buckets []bucket       // LRU list; in the sentinel buckets[0], older is the newest and newer the oldest
	free    []int32        // unused indexes in buckets
	pending map[Key]uint32 // counts not yet sent to other nodes
	wake    func()         // must not call the zone; nil if sync is off
}

type bucket struct {
	key          Key
	excess, last int64
	newer, older int32
}

// NewRequests returns an empty zone of about size bytes.
func NewRequests(size int64) *Requests {
	keys := max(int(size/requestSize), 1)
	z := &Requests{shards: make([]requestShard, shardsFor(keys))}
	for i := range z.shards {
		s := &z.shards[i]
		s.limit, s.index, s.buckets = shardLimit(keys, len(z.shards)), map[Key]int32{}, make([]bucket, 1)
	}
	return z
}

// Excess returns the excess that one more request for key would have, without counting it.
func (z *Requests) Excess(key Key, rate, now int64) int64 {
	s := z.lock(&key)
	defer s.mu.Unlock()
	i := s.index[key]
	if i == 0 {
		return 0
	}
	s.touch(i)
	return s.buckets[i].excessAfter(1, rate, now)
}

// Count counts a request unless its excess would exceed burst.
func (z *Requests) Count(key Key, rate, burst, now int64) (excess int64, ok bool) {
	s := z.lock(&key)
	defer s.mu.Unlock()
	b := s.find(&key, rate, now)
	if excess = b.excessAfter(1, rate, now); excess > burst {
		return excess, false
	}
	b.excess, b.last = excess, max(b.last, now)
	if s.wake != nil {
		s.addPending(key)
	}
	return excess, true
}

func (z *Requests) lock(key *Key) *requestShard {
	s := &z.shards[shardOf(key, len(z.shards))]
	s.mu.Lock()
	return s
}

// excessAfter returns the excess after n simultaneous requests. The first request into an empty bucket has an excess of 0.
func (b *bucket) excessAfter(n, rate, now int64) int64 {
	return max(b.excess-rate*max(now-b.last, 0)/1000+1000, 0) + (n-1)*1000
}

// find returns a key's bucket, creating it if necessary.
func (s *requestShard) find(key *Key, rate, now int64) *bucket {
	if i := s.index[*key]; i != 0 {
		s.touch(i)
		return &s.buckets[i]
	}
	for range 2 { // free idle buckets gradually, so that the zone shrinks
		if i := s.buckets[0].newer; i != 0 && now-s.buckets[i].last >= bucketIdleTimeout && s.buckets[i].excessAfter(1, rate, now) <= 1000 {
			s.drop(i)
		}
	}
	if len(s.index) >= s.limit {
		s.drop(s.buckets[0].newer)
	}
	i := int32(len(s.buckets))
	if n := len(s.free); n > 0 {
		i, s.free = s.free[n-1], s.free[:n-1]
	} else {
		s.buckets = append(s.buckets, bucket{})
	}
	s.index[*key] = i
	s.buckets[i] = bucket{key: *key, excess: -1000, last: now} // the first request gets an excess of 0
	s.link(i)
	return &s.buckets[i]
}

// touch marks a bucket as most recently used.
func (s *requestShard) touch(i int32) {
	if s.buckets[0].older != i {
		s.unlink(i)
		s.link(i)
	}
}

func (s *requestShard) link(i int32) {
	newest := s.buckets[0].older
	s.buckets[i].newer, s.buckets[i].older = 0, newest
	s.buckets[newest].newer, s.buckets[0].older = i, i
}

func (s *requestShard) unlink(i int32) {
	b := &s.buckets[i]
	s.buckets[b.newer].older, s.buckets[b.older].newer = b.older, b.newer
}

func (s *requestShard) drop(i int32) {
	s.unlink(i)
	delete(s.index, s.buckets[i].key)
	s.free = append(s.free, i)
}
