package rollout

import (
	"fmt"
	"math"
)

// RequestCounts counts finished requests and stream sessions, and those among them that failed with a 5xx status.
type RequestCounts struct{ Requests, Errors uint64 }

func (t RequestCounts) since(earlier RequestCounts) RequestCounts {
	return RequestCounts{t.Requests - earlier.Requests, t.Errors - earlier.Errors}
}

func (t RequestCounts) errorRate() float64 { return float64(t.Errors) / float64(max(t.Requests, 1)) }

// String returns the error rate and the counts.
func (t RequestCounts) String() string {
	return fmt.Sprintf("%.1f%% (%d of %d)", 100*t.errorRate(), t.Errors, t.Requests)
}

const (
	minErrorsForRollback        = 5    // a canary node with fewer 5xx errors never causes a rollback
	minErrorRateIncrease        = 0.01 // a smaller rise of the error rate never causes a rollback
	minZScore                   = 4    // z-score needed for a rollback; high, because the test is repeated throughout the canary phase
	minRequestsToEvaluateCanary = 20   // a canary node with fewer requests is reported as inconclusive
)

// errorRateIncreased reports whether the error rate is higher after an activation than chance explains, by a two-proportion
// z-test. Without earlier traffic, the rate before counts as zero.
func errorRateIncreased(before, after RequestCounts) bool {
	rise := after.errorRate() - before.errorRate()
	if after.Errors < minErrorsForRollback || rise < minErrorRateIncrease {
		return false
	}
	if before.Requests < minRequestsToEvaluateCanary && before.Errors == 0 {
		return true
	}
	pooled := RequestCounts{before.Requests + after.Requests, before.Errors + after.Errors}.errorRate()
	return rise >= minZScore*math.Sqrt(pooled*(1-pooled)*(1/float64(before.Requests)+1/float64(after.Requests)))
}

// describeCanaryResult summarizes a canary phase during which errors did not rise.
func describeCanaryResult(before, after RequestCounts) string {
	if after.Requests < minRequestsToEvaluateCanary {
		return fmt.Sprintf("too little traffic to evaluate the new version: %d requests, %d errors", after.Requests, after.Errors)
	}
	return fmt.Sprintf("client-facing errors were %s with the new version, compared with %s before", after, before)
}

// trafficWindow holds one sample per second of a node's cumulative request and error counts, for a sliding window.
type trafficWindow struct {
	samples           []RequestCounts // oldest first
	totalAtActivation RequestCounts
}

const trafficWindowSeconds = 30

func (w *trafficWindow) record(total RequestCounts) {
	w.samples = append(w.samples[max(0, len(w.samples)-trafficWindowSeconds):], total)
}

// recent returns the request and error counts within the sliding window, given the current cumulative counts.
func (w *trafficWindow) recent(total RequestCounts) RequestCounts {
	if len(w.samples) == 0 {
		return total.since(w.totalAtActivation)
	}
	return total.since(w.samples[0])
}

// recentSinceActivation is like recent, but counts only requests since the active configuration version was activated.
func (w *trafficWindow) recentSinceActivation(total RequestCounts) RequestCounts {
	if t := total.since(w.totalAtActivation); t.Requests < w.recent(total).Requests {
		return t
	}
	return w.recent(total)
}
