package zone

import "sync"

// requestSize is what nginx takes for a bucket whose key is an IPv4 address. It
// is more than one takes here.
const requestSize = 128

// idleTime is after how long without a request an empty bucket is given up, in
// milliseconds.
const idleTime = 60_000

// Requests has a leaky bucket for each key. What is in a bucket, the excess, is
// counted in thousandths of a request, and rates in thousandths of a request in
// a second; times are milliseconds of a clock that never goes back. When there
// are too many buckets, the one used longest ago goes.
type Requests struct {
	Tally
	shards []requestShard
}

type requestShard struct {
	mu      sync.Mutex
	limit   int
	index   map[Key]int32
	buckets []bucket       // the first is none: behind it is the newest, before it the oldest
	free    []int32        // places in buckets
	news    map[Key]uint32 // what other zones are to hear
	wake    func()         // of whom nobody may call back; nil: nobody hears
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

// Excess returns what one more request would find in the bucket of a key, without
// counting it.
func (z *Requests) Excess(key Key, rate, now int64) int64 {
	s := z.lock(&key)
	defer s.mu.Unlock()
	i := s.index[key]
	if i == 0 {
		return 0
	}
	s.touch(i)
	return s.buckets[i].with(1, rate, now)
}

// Count counts a request, unless it would find more than most in its bucket.
func (z *Requests) Count(key Key, rate, most, now int64) (excess int64, ok bool) {
	s := z.lock(&key)
	defer s.mu.Unlock()
	b := s.find(&key, rate, now)
	if excess = b.with(1, rate, now); excess > most {
		return excess, false
	}
	b.excess, b.last = excess, max(b.last, now)
	if s.wake != nil {
		s.note(key)
	}
	return excess, true
}

func (z *Requests) lock(key *Key) *requestShard {
	s := &z.shards[shardOf(key, len(z.shards))]
	s.mu.Lock()
	return s
}

// with returns what is in the bucket once n requests have come at once. The first
// one finds an empty bucket empty.
func (b *bucket) with(n, rate, now int64) int64 {
	return max(b.excess-rate*max(now-b.last, 0)/1000+1000, 0) + (n-1)*1000
}

// find returns the bucket of a key, a new one if there is none.
func (s *requestShard) find(key *Key, rate, now int64) *bucket {
	if i := s.index[*key]; i != 0 {
		s.touch(i)
		return &s.buckets[i]
	}
	for range 2 { // so that a zone takes no more than it needs for long
		if i := s.buckets[0].newer; i != 0 && now-s.buckets[i].last >= idleTime && s.buckets[i].with(1, rate, now) <= 1000 {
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
	s.buckets[i] = bucket{key: *key, excess: -1000, last: now} // the first request finds it empty
	s.link(i)
	return &s.buckets[i]
}

// touch makes a bucket the newest.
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
