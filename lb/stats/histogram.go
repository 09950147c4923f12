package stats

import (
	"math"
	"math/bits"
	"time"
)

// CoarseBounds holds the inclusive upper bounds of the latency buckets that Prometheus and the API export. Each is also
// the bound of a Histogram bucket, so their counts are exact.
var CoarseBounds = [...]time.Duration{
	250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond,
	500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second, 30 * time.Second, time.Minute,
}

// NumBuckets is the number of buckets of a Histogram. The buckets are part of the stored, RPC and upgrade formats
// (docs/internals/formats.md).
const NumBuckets = 232

const (
	minLatency = 10 * time.Microsecond // the bound of the first bucket
	maxLatency = time.Hour             // the bound of the last bucket, which also takes longer latencies
	// maxBucketRatio limits the ratio of a bucket's bounds, so that its midpoint is within 4.4% of both.
	maxBucketRatio = 1.0906
)

// bucketBounds holds the inclusive upper bound of each bucket.
var bucketBounds = newBucketBounds()

// newBucketBounds divides each interval between CoarseBounds into buckets of equal ratio.
func newBucketBounds() (bounds [NumBuckets]time.Duration) {
	list := []time.Duration{minLatency}
	for _, upper := range append(CoarseBounds[:], maxLatency) {
		lower := float64(list[len(list)-1])
		ratio := float64(upper) / lower
		parts := math.Ceil(math.Log(ratio) / math.Log(maxBucketRatio))
		for i := 1.0; i < parts; i++ {
			list = append(list, time.Duration(lower*math.Pow(ratio, i/parts)))
		}
		list = append(list, upper)
	}
	return [NumBuckets]time.Duration(list)
}

// magnitude returns the exponent and the first four mantissa bits of a positive d. The durations that share them differ
// by less than the width of a bucket.
func magnitude(d time.Duration) int {
	shift := max(bits.Len64(uint64(d))-5, 0)
	return shift<<4 + int(d>>shift)
}

// firstBucketByMagnitude holds the lowest bucket for each magnitude up to that of maxLatency.
var firstBucketByMagnitude = func() (table []uint8) {
	for bucket, bound := range bucketBounds {
		for len(table) <= magnitude(bound) {
			table = append(table, uint8(bucket))
		}
	}
	return table
}()

// BucketOf returns the index of the Histogram bucket that counts a latency.
func BucketOf(d time.Duration) int {
	d = min(max(d, 0), maxLatency)
	bucket := int(firstBucketByMagnitude[magnitude(d)])
	if d > bucketBounds[bucket] {
		bucket++
	}
	return bucket
}

// BucketLatency returns the latency that represents a bucket: the value with the same relative distance to both of its
// bounds, rounded to three significant digits.
func BucketLatency(bucket int) time.Duration {
	if bucket == 0 {
		return minLatency
	}
	lower := float64(bucketBounds[bucket-1])
	upper := float64(bucketBounds[bucket])
	middle := time.Duration(2 * lower * upper / (lower + upper))
	unit := time.Duration(1)
	for middle/unit >= 1000 {
		unit *= 10
	}
	return middle.Round(unit)
}

// Histogram is a latency distribution: the number of samples in each bucket. Its quantiles are within 5% of the true
// values from 10 µs to one hour.
type Histogram [NumBuckets]uint64

// Record adds n samples of the given latency.
func (h *Histogram) Record(latency time.Duration, n uint64) { h[BucketOf(latency)] += n }

// Add adds o to h.
func (h *Histogram) Add(o *Histogram) {
	for i := range h {
		h[i] += o[i]
	}
}

// Sub subtracts o from h. No bucket goes below zero.
func (h *Histogram) Sub(o *Histogram) {
	for i := range h {
		h[i] -= min(h[i], o[i])
	}
}

// Count returns the number of samples.
func (h *Histogram) Count() uint64 { return sum(h[:]) }

// CountAbove returns the number of samples in the buckets above the one that contains d.
func (h *Histogram) CountAbove(d time.Duration) uint64 { return sum(h[BucketOf(d)+1:]) }

// Quantile estimates the lowest latency that the share q of the samples does not exceed. It returns 0 without samples.
func (h *Histogram) Quantile(q float64) time.Duration {
	rank := q * float64(h.Count())
	var seen uint64
	for i, n := range h[:] {
		seen += n
		if n > 0 && float64(seen) >= rank {
			return BucketLatency(i)
		}
	}
	return 0
}

// CoarseBuckets holds the number of samples up to each of CoarseBounds, not cumulative. The last bucket has no bound.
type CoarseBuckets [len(CoarseBounds) + 1]uint64

// Coarse returns the samples of h in the buckets of CoarseBounds.
func (h *Histogram) Coarse() (coarse CoarseBuckets) {
	i := 0
	for bucket, n := range h[:] {
		coarse[i] += n
		if i < len(CoarseBounds) && bucketBounds[bucket] == CoarseBounds[i] {
			i++
		}
	}
	return coarse
}

// Milliseconds converts a latency for display.
func Milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
