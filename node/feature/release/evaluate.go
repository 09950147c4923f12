package release

import (
	"fmt"
	"time"

	"github.com/weir-lb/weir/internal/proportion"
	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/stats"
)

// comparisonResult is the result of comparing the canary upstream with the stable one.
type comparisonResult uint8

const (
	canaryPassed comparisonResult = iota
	canaryUndecided
	canaryFailed
)

// comparisonCriteria holds the parameters for comparing the canary upstream with the stable one.
type comparisonCriteria struct {
	minRequests            uint64
	toleratedLatencyRatio  float64
	stableGetsNoNewClients bool // the stable upstream gets no new clients, so do not wait for it to reach minRequests
	canaryWarmingUp        bool // the canary's caches may be cold, so its latency is not compared yet
}

// For the canary to fail, its difference from the stable upstream must be both statistically significant and large
// enough to matter.
const (
	// canaryFailureZScore is how many standard deviations worse than the stable upstream the canary must be to fail. It is high
	// because the test is repeated every second; see TestSimulatedReleases.
	canaryFailureZScore = 3.75
	// A canary that is borderlineCanaryZScore standard deviations worse than the stable upstream needs
	// borderlineMinRequestsFactor times the usual number of requests before it gets more traffic.
	borderlineCanaryZScore      = 2
	borderlineMinRequestsFactor = 10

	toleratedErrorRateRatio    = 1.25  // the canary's 5xx rate may be this multiple of the stable upstream's
	toleratedErrorRateIncrease = 0.001 // the canary's 5xx rate may exceed the stable upstream's by this much
	latencyMargin              = 10 * time.Millisecond
)

// evaluate compares the canary's requests with the stable upstream's, and returns the outcome and an explanation.
func evaluate(stable, candidate *canary.Sample, c comparisonCriteria) (comparisonResult, string) {
	if n := candidate.Requests(); n < c.minRequests {
		return canaryUndecided, fmt.Sprintf("waiting for requests: the canary has received %d of the %d needed", n, c.minRequests)
	}
	ours := errorRate(candidate)
	theirs := errorRate(stable)
	reason := fmt.Sprintf("5xx rate %v on the canary, compared with %v on the stable upstream", ours, theirs)
	if theirs.Trials < c.minRequests {
		if !c.stableGetsNoNewClients {
			return canaryUndecided, fmt.Sprintf("waiting for requests: the stable upstream has received %d of the %d needed", theirs.Trials, c.minRequests)
		}
		// Count the stable upstream's missing requests, up to minRequests, as successes, and skip the latency comparison.
		theirs.Trials = c.minRequests
		c.canaryWarmingUp = true
		reason = fmt.Sprintf("5xx rate %v on the canary; the stable upstream has too few requests to compare", ours)
	}
	score := 0.0
	if ours.Rate() > max(theirs.Rate()*toleratedErrorRateRatio, theirs.Rate()+toleratedErrorRateIncrease) {
		score = proportion.ZScore(ours, theirs)
	}
	for _, q := range []float64{0.5, 0.95} {
		if s := latencyZScore(stable, candidate, q, c.toleratedLatencyRatio); s > max(score, borderlineCanaryZScore) && !c.canaryWarmingUp {
			score = s
			reason = describeLatency(stable, candidate, q)
		}
	}
	switch {
	case score >= canaryFailureZScore:
		return canaryFailed, reason
	case score >= borderlineCanaryZScore && ours.Trials < borderlineMinRequestsFactor*c.minRequests:
		return canaryUndecided, "waiting for a larger sample: " + reason
	case score < borderlineCanaryZScore && !c.canaryWarmingUp:
		reason += "; " + describeLatency(stable, candidate, 0.95)
	}
	return canaryPassed, reason
}

func errorRate(s *canary.Sample) proportion.Sample {
	return proportion.Sample{Hits: s.Errors, Trials: s.Requests()}
}

// latencyZScore returns how strongly the sample shows that the canary's q-quantile latency exceeds the tolerated
// latency. It tests whether more than 1-q of the canary's requests are slower than that.
func latencyZScore(stable, candidate *canary.Sample, q, ratio float64) float64 {
	usual := stable.Latency.Quantile(q)
	n := stable.Successes()
	tolerated := max(time.Duration(float64(usual)*ratio), usual+latencyMargin)
	return proportion.ZScore(proportion.Sample{Hits: candidate.Latency.CountAbove(tolerated), Trials: candidate.Successes()},
		proportion.Sample{Hits: uint64((1-q)*float64(n) + 0.5), Trials: n})
}

func describeLatency(stable, candidate *canary.Sample, q float64) string {
	return fmt.Sprintf("p%.0f latency %g ms on the canary, compared with %g ms on the stable upstream",
		100*q, stats.Milliseconds(candidate.Latency.Quantile(q)), stats.Milliseconds(stable.Latency.Quantile(q)))
}
