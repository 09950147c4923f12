package upstream

import "time"

// inflightStats tracks the age of a peer's in-flight requests. Like hotState, it is allocated contiguously for adjacent
// peers.
type inflightStats struct {
	startSum int64 // sum of the start times, in ms
	base     int64 // mean age minus the current time, in ms
	average  int64 // moving average of the mean age as sampled by picks, in ms
	requests int32
	// buckets caches timeBucket of the larger of average and each of peerRecord.times. 0 means not computed.
	buckets [2]int16
}

func (f *inflightStats) begin(now int64) {
	f.startSum += now / int64(time.Millisecond)
	f.requests++
	f.rebase()
}

// end removes a request that was in flight for elapsed.
func (f *inflightStats) end(elapsed time.Duration, now int64) {
	f.startSum -= now/int64(time.Millisecond) - elapsed.Milliseconds()
	if f.requests--; f.requests == 0 {
		f.startSum = 0 // discard accumulated rounding errors
		return
	}
	f.rebase()
}

// rebase recomputes base, so that reading the mean age needs no division.
func (f *inflightStats) rebase() {
	n := int64(f.requests)
	f.base = -f.startSum / n
	if f.base*n > -f.startSum {
		f.base-- // round down
	}
}

// stableRange is the largest difference in ms between mean age and average that leaves the average unchanged, because a
// twentieth of it rounds to zero.
const stableRange = 9

// isStable reports whether observe would leave the average unchanged.
func (f *inflightStats) isStable(ms int64) bool {
	return uint64(f.base+ms-f.average+stableRange) < stableRange+1+stableRange && f.average > 0
}

// stableUntil returns the first time, in ms, at which the mean age is more than stableRange above a currently stable
// average.
func (f *inflightStats) stableUntil() int64 { return f.average + stableRange + 1 - f.base }

// observe adds the mean age of the in-flight requests, of which there must be at least one, to the average. It
// invalidates buckets only if they may change, so the peer's times rarely need to be loaded.
func (f *inflightStats) observe(ms int64) {
	before := f.average
	f.average = movingAverage(before, f.base+ms)
	if max(before, f.average) >= maxBucketMillis || timeBucket(before) != timeBucket(f.average) {
		f.buckets = [2]int16{}
	}
}
