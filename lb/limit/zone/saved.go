package zone

import (
	"encoding/binary"
	"iter"
)

// savedBucketSize is the encoded size of a bucket: key, excess and timestamp.
const savedBucketSize = keySize + 2*8

// Save serializes the buckets in chunks for the new process of an upgrade. clockBase is the Unix time, in milliseconds,
// at which this process's monotonic clock was 0.
func (z *LeakyBuckets) Save(clockBase int64) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for i := range z.shards {
			if b := z.shards[i].save(clockBase); len(b) > 0 && !yield(b) {
				return
			}
		}
	}
}

// save encodes the buckets, least recently used first.
func (s *requestShard) save(clockBase int64) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]byte, 0, len(s.bucketIndexByKey)*savedBucketSize)
	for i := s.buckets[0].lruNewer; i != 0; i = s.buckets[i].lruNewer {
		b := &s.buckets[i]
		out = append(out, b.key[:]...)
		out = binary.LittleEndian.AppendUint64(out, uint64(b.excess))
		out = binary.LittleEndian.AppendUint64(out, uint64(b.updatedMillis+clockBase))
	}
	return out
}

// Load restores one chunk from Save. If a bucket already exists, the higher excess wins.
func (z *LeakyBuckets) Load(saved []byte, rate, clockBase int64) {
	for ; len(saved) >= savedBucketSize; saved = saved[savedBucketSize:] {
		key := Key(saved[:keySize])
		excess := int64(binary.LittleEndian.Uint64(saved[keySize:]))
		last := int64(binary.LittleEndian.Uint64(saved[keySize+8:])) - clockBase
		s := z.lockShard(&key)
		b := s.findOrCreateBucket(&key, rate, last)
		if excess > b.excessAfterRequests(1, rate, last)-1000 {
			b.excess = excess
			b.updatedMillis = last
		}
		s.mu.Unlock()
	}
}
