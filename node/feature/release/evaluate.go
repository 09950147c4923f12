package release

import (
	"fmt"
	"time"

	"github.com/weir-lb/weir/internal/outcome"
	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/stats"
)

// comparisonCriteria holds the parameters for comparing the canary upstream with the stable one.
type comparisonCriteria struct {
	minRequests           uint64
	toleratedLatencyRatio float64
	percent               int  // the canary's share of the clients
	stableIsBaseline      bool // the sample of the stable upstream is from an earlier step
	ignoresLatency        bool // the canary's caches may be cold, or the stable upstream is draining and so has no load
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

	// The canary fails if it rejects this share of the requests that the stable upstream would have served. While the stable upstream
	// has no traffic, nothing tells how many the canary should serve, so only a share that a scanner rarely reaches counts.
	maxRejectedShare              = 0.4
	maxRejectedShareWithoutStable = 0.95
)

// evaluate compares the canary's requests with the stable upstream's, and returns the verdict and its reason.
func evaluate(stable, candidate *canary.Sample, c comparisonCriteria) (outcome.Verdict, string) {
	ours := outcomesOf(candidate)
	theirs := outcomesOf(stable)
	if rejections := compareRejections(ours, theirs, c); rejections.Verdict == outcome.Worse {
		return outcome.Worse, rejections.Reason()
	}
	byErrors := outcome.Criteria{
		Format:      "5xx rate %v on the canary, compared with %v on the stable upstream",
		MinRatio:    toleratedErrorRateRatio,
		MinIncrease: toleratedErrorRateIncrease,
		MinZScore:   canaryFailureZScore,
		MinTrials:   c.minRequests,
		StopsEarly:  true,
	}
	if c.percent == 100 && theirs.Total() < c.minRequests {
		// The stable upstream gets no new clients. Count its missing requests as successes, and skip the latency comparison.
		theirs.Served += c.minRequests - theirs.Total()
		c.ignoresLatency = true
		byErrors.Format = "5xx rate %[1]v on the canary; the stable upstream has too few requests to compare"
	}
	worst := byErrors.Compare(ours.ErrorRate(), theirs.ErrorRate())
	reason := worst.Reason()
	switch {
	case worst.Verdict == outcome.TooLittleData && ours.Total() < c.minRequests:
		return worst.Verdict, fmt.Sprintf("waiting for requests: the canary has received %d of the %d needed", ours.Total(), c.minRequests)
	case worst.Verdict == outcome.TooLittleData:
		return worst.Verdict, fmt.Sprintf("waiting for requests: the stable upstream has received %d of the %d needed", theirs.Total(), c.minRequests)
	}
	for _, q := range []float64{0.5, 0.95} {
		latency := compareLatency(stable, candidate, q, c.toleratedLatencyRatio)
		if latency.ZScore > max(worst.ZScore, borderlineCanaryZScore) && !c.ignoresLatency {
			worst = latency
			reason = describeLatency(stable, candidate, q)
		}
	}
	switch {
	case worst.Verdict == outcome.Worse:
	case worst.ZScore >= borderlineCanaryZScore && ours.Total() < borderlineMinRequestsFactor*c.minRequests:
		return outcome.TooLittleData, "waiting for a larger sample: " + reason
	case worst.ZScore < borderlineCanaryZScore && !c.ignoresLatency:
		reason += "; " + describeLatency(stable, candidate, 0.95)
	}
	return worst.Verdict, reason
}

func outcomesOf(s *canary.Sample) outcome.Sample {
	total := s.Requests()
	return outcome.SampleOf(total, s.Errors, min(s.Rejected, total-s.Errors))
}

// compareRejections tests whether the canary answers with 4xx where the stable upstream would have served the request.
func compareRejections(ours, theirs outcome.Sample, c comparisonCriteria) outcome.Result {
	criteria := outcome.Criteria{
		Format:      "4xx rate %v on the canary, compared with %v on the stable upstream",
		MinIncrease: maxRejectedShare,
		MinZScore:   canaryFailureZScore,
		MinTrials:   c.minRequests,
		StopsEarly:  true,
	}
	if c.percent < 100 && !c.stableIsBaseline {
		return criteria.CompareRejections(ours, theirs, float64(c.percent)/float64(100-c.percent))
	}
	criteria.MinIncrease = maxRejectedShareWithoutStable
	criteria.StopsEarly = false
	return criteria.CompareRejections(ours, theirs, float64(ours.Total())/float64(max(theirs.Total(), 1)))
}

// compareLatency tests whether the canary's q-quantile latency exceeds the tolerated latency, that is, whether more than 1-q of
// its requests are slower than that.
func compareLatency(stable, candidate *canary.Sample, q, ratio float64) outcome.Result {
	usual := stable.Latency.Quantile(q)
	n := stable.Successes()
	tolerated := max(time.Duration(float64(usual)*ratio), usual+latencyMargin)
	slow := outcome.Proportion{Hits: candidate.Latency.CountAbove(tolerated), Trials: candidate.Successes()}
	expected := outcome.Proportion{Hits: uint64((1-q)*float64(n) + 0.5), Trials: n}
	return outcome.Criteria{MinZScore: canaryFailureZScore}.Compare(slow, expected)
}

func describeLatency(stable, candidate *canary.Sample, q float64) string {
	return fmt.Sprintf("p%.0f latency %g ms on the canary, compared with %g ms on the stable upstream",
		100*q, stats.Milliseconds(candidate.Latency.Quantile(q)), stats.Milliseconds(stable.Latency.Quantile(q)))
}
