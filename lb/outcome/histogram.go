package outcome

import "time"

const ms = time.Millisecond

// LatencyBounds holds the inclusive upper bounds of all buckets of a Histogram but the last.
var LatencyBounds = [...]time.Duration{
	5 * ms, 10 * ms, 25 * ms, 50 * ms, 75 * ms, 100 * ms, 250 * ms, 500 * ms, 750 * ms, 1000 * ms, 2500 * ms, 5000 * ms, 7500 * ms, 10000 * ms,
}

// Histogram counts response times in the buckets of LatencyBounds.
type Histogram [len(LatencyBounds) + 1]uint64

func latencyBucket(d time.Duration) int {
	for i := range LatencyBounds {
		if d <= LatencyBounds[i] {
			return i
		}
	}
	return len(LatencyBounds)
}

// Count returns the number of responses.
func (h *Histogram) Count() (n uint64) {
	for _, inBucket := range h {
		n += inBucket
	}
	return n
}

// SlowerThan returns the share of responses in the buckets above one.
func (h *Histogram) SlowerThan(bucket int) Proportion {
	share := Proportion{Trials: h.Count()}
	for _, n := range h[bucket+1:] {
		share.Hits += n
	}
	return share
}

// Median estimates the median by linear interpolation within its bucket.
func (h *Histogram) Median() time.Duration {
	rank := float64(h.Count()) / 2
	var lower time.Duration
	for i, upper := range LatencyBounds {
		n := float64(h[i])
		if n > 0 && rank <= n {
			return lower + time.Duration(float64(upper-lower)*rank/n)
		}
		rank -= n
		lower = upper
	}
	return lower
}
