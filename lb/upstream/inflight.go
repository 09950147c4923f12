package upstream

import "time"

// inflightStats tracks the age of a peer's in-flight requests. Like peerHotState, it is allocated contiguously for adjacent
// peers.
type inflightStats struct {
	startTimeSumMillis    int64 // sum of the in-flight requests' start times
	meanAgeMinusNowMillis int64 // add this to the current time to get the mean age of the in-flight requests
	avgAgeMillis          int64 // moving average of the in-flight requests' mean age, sampled on each pick
	numRequests           int32
	// roundedAvgLatencies caches the times that least_time compares, one for its header and one for its last_byte metric.
	// Each is the larger of the peer's average response time and avgAgeMillis, rounded by roundLatencyToBucket. 0 means not
	// computed.
	roundedAvgLatencies [2]int16
}

func (f *inflightStats) addRequest(now int64) {
	f.startTimeSumMillis += now / int64(time.Millisecond)
	f.numRequests++
	f.updateMeanAgeOffset()
}

// removeRequest removes a request that was in flight for elapsed.
func (f *inflightStats) removeRequest(elapsed time.Duration, now int64) {
	f.startTimeSumMillis -= now/int64(time.Millisecond) - elapsed.Milliseconds()
	f.numRequests--
	if f.numRequests == 0 {
		f.startTimeSumMillis = 0 // discard accumulated rounding errors
		return
	}
	f.updateMeanAgeOffset()
}

// updateMeanAgeOffset recomputes meanAgeMinusNowMillis, so that reading the mean age needs no division.
func (f *inflightStats) updateMeanAgeOffset() {
	n := int64(f.numRequests)
	f.meanAgeMinusNowMillis = -f.startTimeSumMillis / n
	if f.meanAgeMinusNowMillis*n > -f.startTimeSumMillis {
		f.meanAgeMinusNowMillis-- // division truncated toward zero; round down instead
	}
}

// avgAgeToleranceMillis is how far, in ms, the mean age of in-flight requests may differ from its moving average
// without changing it: the average moves by a twentieth of the difference, which then rounds to zero.
const avgAgeToleranceMillis = 9

// isAvgAgeStable reports whether sampling the in-flight requests' mean age at time ms would leave its moving average
// unchanged.
func (f *inflightStats) isAvgAgeStable(ms int64) bool {
	return uint64(f.meanAgeMinusNowMillis+ms-f.avgAgeMillis+avgAgeToleranceMillis) < avgAgeToleranceMillis+1+avgAgeToleranceMillis && f.avgAgeMillis > 0
}

// avgAgeStableUntil returns the time, in ms, at which the growing mean age of the in-flight requests will exceed the moving
// average by more than avgAgeToleranceMillis. The average must be stable now.
func (f *inflightStats) avgAgeStableUntil() int64 {
	return f.avgAgeMillis + avgAgeToleranceMillis + 1 - f.meanAgeMinusNowMillis
}

// sampleMeanAge adds the mean age of the in-flight requests at time ms to the moving average. At least one request must
// be in flight. It invalidates roundedAvgLatencies only if they may change, which usually saves reading the peer's average
// response times.
func (f *inflightStats) sampleMeanAge(ms int64) {
	before := f.avgAgeMillis
	f.avgAgeMillis = movingAverage(before, f.meanAgeMinusNowMillis+ms)
	if max(before, f.avgAgeMillis) >= maxLatencyBucketMillis || roundLatencyToBucket(before) != roundLatencyToBucket(f.avgAgeMillis) {
		f.roundedAvgLatencies = [2]int16{}
	}
}
