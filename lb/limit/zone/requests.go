package zone

import (
	"math"
	"math/bits"
	"sync"
)

// bytesPerBucket is how many bytes of a limit_req_zone nginx uses for each IPv4 client address. weir uses less.
const bytesPerBucket = 128

// bucketIdleMillis is how long an empty, unused bucket is kept.
const bucketIdleMillis = 60_000

// LeakyBuckets holds a leaky bucket per key. A bucket's level, the excess, is in thousandths of a request, rates are in
// thousandths of a request per second, and times are monotonic milliseconds. A full zone evicts the least recently used
// bucket.
type LeakyBuckets struct {
	Tally
	shards []requestShard
}

type requestShard struct {
	mu                sync.Mutex
	maxKeys           int
	bucketIndexByKey  map[Key]int32
	buckets           []bucket       // circular LRU list with sentinel buckets[0], whose lruOlder link points to the newest bucket
	freeBucketIndexes []int32        // unused indexes in buckets
	unsyncedCounts    map[Key]uint32 // accepted requests per key that have not been sent to other nodes yet
	notifyUnsynced    func()         // called when there are counts to send to other nodes; must not call the zone; nil if cluster sync is off
}

type bucket struct {
	key                   Key
	excess, updatedMillis int64
	lruNewer, lruOlder    int32
}

// NewLeakyBuckets returns an empty zone of about size bytes.
func NewLeakyBuckets(size int64) *LeakyBuckets {
	keys := max(int(size/bytesPerBucket), 1)
	z := &LeakyBuckets{shards: make([]requestShard, shardCountFor(keys))}
	for i := range z.shards {
		s := &z.shards[i]
		s.maxKeys = maxKeysPerShard(keys, len(z.shards))
		s.bucketIndexByKey = map[Key]int32{}
		s.buckets = make([]bucket, 1)
	}
	return z
}

// Excess returns the level that key's leaky bucket would reach with one more request, without counting the request.
func (z *LeakyBuckets) Excess(key Key, rate, now int64) int64 {
	s := z.lockShard(&key)
	defer s.mu.Unlock()
	i := s.bucketIndexByKey[key]
	if i == 0 {
		return 0
	}
	s.touch(i)
	return s.buckets[i].excessAfterRequests(1, rate, now)
}

// CountRequest adds a request to key's leaky bucket unless the bucket's level (excess) would then exceed burst.
func (z *LeakyBuckets) CountRequest(key Key, rate, burst, now int64) (excess int64, ok bool) {
	s := z.lockShard(&key)
	defer s.mu.Unlock()
	b := s.findOrCreateBucket(&key, rate, now)
	excess = b.excessAfterRequests(1, rate, now)
	if excess > burst {
		return excess, false
	}
	b.excess = excess
	b.updatedMillis = max(b.updatedMillis, now)
	if s.notifyUnsynced != nil {
		s.recordUnsynced(key)
	}
	return excess, true
}

func (z *LeakyBuckets) lockShard(key *Key) *requestShard {
	s := &z.shards[shardOf(key, len(z.shards))]
	s.mu.Lock()
	return s
}

// excessAfterRequests returns the bucket's level after n simultaneous requests. The first request into an empty bucket leaves
// it at 0.
func (b *bucket) excessAfterRequests(n, rate, now int64) int64 {
	return max(b.excess-leaked(rate, max(now-b.updatedMillis, 0))+1000, 0) + (n-1)*1000
}

// leaked returns how much leaks out of a bucket in millis. It saturates at more than any bucket holds.
func leaked(rate, millis int64) int64 {
	if hi, lo := bits.Mul64(uint64(rate), uint64(millis)); hi == 0 && lo <= math.MaxInt64 {
		return int64(lo) / 1000
	}
	return math.MaxInt64 / 1000
}

// findOrCreateBucket returns a key's bucket, creating it if necessary.
func (s *requestShard) findOrCreateBucket(key *Key, rate, now int64) *bucket {
	if i := s.bucketIndexByKey[*key]; i != 0 {
		s.touch(i)
		return &s.buckets[i]
	}
	for range 2 { // remove up to two idle buckets for each new one, so that the zone shrinks gradually
		if i := s.buckets[0].lruNewer; i != 0 && now-s.buckets[i].updatedMillis >= bucketIdleMillis && s.buckets[i].excessAfterRequests(1, rate, now) <= 1000 {
			s.removeBucket(i)
		}
	}
	if len(s.bucketIndexByKey) >= s.maxKeys {
		s.removeBucket(s.buckets[0].lruNewer)
	}
	i := int32(len(s.buckets))
	if n := len(s.freeBucketIndexes); n > 0 {
		i = s.freeBucketIndexes[n-1]
		s.freeBucketIndexes = s.freeBucketIndexes[:n-1]
	} else {
		s.buckets = append(s.buckets, bucket{})
	}
	s.bucketIndexByKey[*key] = i
	// excess is in thousandths of a request: start at minus one request, so that the first request brings it to 0.
	s.buckets[i] = bucket{key: *key, excess: -1000, updatedMillis: now}
	s.pushNewest(i)
	return &s.buckets[i]
}

// touch marks a bucket as most recently used.
func (s *requestShard) touch(i int32) {
	if s.buckets[0].lruOlder != i {
		s.unlink(i)
		s.pushNewest(i)
	}
}

func (s *requestShard) pushNewest(i int32) {
	newest := s.buckets[0].lruOlder
	s.buckets[i].lruNewer = 0
	s.buckets[i].lruOlder = newest
	s.buckets[newest].lruNewer = i
	s.buckets[0].lruOlder = i
}

func (s *requestShard) unlink(i int32) {
	b := &s.buckets[i]
	s.buckets[b.lruNewer].lruOlder = b.lruOlder
	s.buckets[b.lruOlder].lruNewer = b.lruNewer
}

func (s *requestShard) removeBucket(i int32) {
	s.unlink(i)
	delete(s.bucketIndexByKey, s.buckets[i].key)
	s.freeBucketIndexes = append(s.freeBucketIndexes, i)
}
