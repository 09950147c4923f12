package release

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/stats"
)

// comparisonCriteria holds the parameters for comparing the canary upstream with the stable one.
type comparisonCriteria struct {
	baseline              *canary.Sample // the traffic before this step; may be empty
	allRequests           uint64         // of both sides in this step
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

	// One class of requests needs more evidence to fail the canary by itself, because there are many of them.
	classFailureZScore = 4.5
	classFailureHits   = 10

	toleratedErrorRateRatio    = 1.25  // the canary's error rate may be this multiple of the stable upstream's
	toleratedErrorRateIncrease = 0.001 // the canary's error rate may exceed the stable upstream's by this much
	latencyMargin              = 10 * time.Millisecond

	// The canary fails if it rejects this share of the requests that the stable upstream would have served. While the stable upstream
	// has no traffic, nothing tells how many the canary should serve, so only a share that a scanner rarely reaches counts.
	maxRejectedShare              = 0.4
	maxRejectedShareWithoutStable = 0.95
)

// comparison is one evaluation of a canary. The sides get different mixes of requests, so it compares them class by class.
type comparison struct {
	comparisonCriteria
	stable, candidate *canary.Sample // the totals
	pairs             []samplePair   // one for each class, or only the totals if the stable upstream's classes are not known
	hasEnoughRequests bool
	hasPaddedStable   bool // see compareTotals
}

// latencyQuantiles lists the quantiles that are compared.
var latencyQuantiles = [...]float64{0.5, 0.95}

// evaluate compares the canary's requests with the stable upstream's, and returns the verdict and its reason. route is set if a single
// class fails the canary.
func evaluate(
	stable, candidate *canary.Sample, classes []*classSamples, criteria comparisonCriteria,
) (verdict outcome.Verdict, reason, route string) {
	c := &comparison{comparisonCriteria: criteria, stable: stable, candidate: candidate, pairs: pairClasses(classes, criteria)}
	c.hasEnoughRequests = candidate.Requests() >= c.minRequests && (c.percent == 100 || stable.Requests() >= c.minRequests)
	if c.pairs == nil {
		verdict, reason = c.compareTotals()
		return verdict, reason, ""
	}
	verdict, reason = c.comparePairs(c.errorCriteria())
	if verdict == outcome.Worse {
		return verdict, reason, ""
	}
	if failure, route := c.classFailure(); failure != "" {
		return outcome.Worse, failure + ", for one route", route
	}
	if failure := c.unmatchedFailure(); failure != "" {
		return outcome.Worse, failure, ""
	}
	return verdict, reason, ""
}

// compareTotals evaluates a canary that has had all the traffic, and so has the same mix as the stable upstream had before.
func (c *comparison) compareTotals() (outcome.Verdict, string) {
	stable := *c.stable
	byErrors := c.errorCriteria()
	if c.percent == 100 && stable.Requests() < c.minRequests {
		// The stable upstream gets no new clients. Count its missing requests as successes, and skip the latency comparison.
		stable.Latency.Record(0, c.minRequests-stable.Requests())
		c.ignoresLatency = true
		c.hasPaddedStable = true
		byErrors.Format = uncomparedErrorsFormat
	}
	c.pairs = []samplePair{{stable: &stable, candidate: c.candidate}}
	return c.comparePairs(byErrors)
}

const uncomparedErrorsFormat = "error rate %[1]v on the canary; the stable upstream has too few requests to compare"

// uncomparedErrorRate is the error rate for a test that has no like requests to compare with. It includes truncated responses only if the
// canary has far more of them than the stable upstream has or had.
func (c *comparison) uncomparedErrorRate(s outcome.Sample) outcome.Proportion {
	reference := c.stable.Outcomes()
	if !c.stableIsBaseline {
		reference = reference.Plus(c.baseline.Outcomes())
	}
	criteria := outcome.Criteria{MinRatio: unmatchedRateRatio, MinZScore: canaryFailureZScore}
	if criteria.Compare(c.candidate.Outcomes().TruncationRate(), reference.TruncationRate()).Verdict != outcome.Worse {
		s = s.ExcusingTruncations()
	}
	return s.ErrorRate()
}

// comparePairs compares the sums of all pairs, weighted so that both sides have the same mix of them.
func (c *comparison) comparePairs(byErrors outcome.Criteria) (outcome.Verdict, string) {
	rejections := compareRejections(c.candidate.Outcomes(), c.stable.Outcomes(), c.comparisonCriteria)
	if rejections.Verdict == outcome.Worse && c.rejectsLikeRequests() {
		return outcome.Worse, rejections.Reason()
	}
	errorRate := outcome.Sample.ErrorRate
	if c.hasPaddedStable {
		errorRate = c.uncomparedErrorRate
	}
	ours, theirs := standardizedRates(errorRate, c.pairs...)
	if theirs.Trials == 0 {
		ours = c.uncomparedErrorRate(c.candidate.Outcomes())
		byErrors.Format = uncomparedErrorsFormat
	}
	worst := byErrors.Compare(ours, theirs)
	reason := worst.Reason()
	requests := c.candidate.Requests()
	const waitingFormat = "waiting for requests: the %s has received %d of the %d needed"
	switch {
	case worst.Verdict == outcome.Worse:
		return worst.Verdict, reason
	case requests < c.minRequests:
		return outcome.TooLittleData, fmt.Sprintf(waitingFormat, "canary", requests, c.minRequests)
	case !c.hasEnoughRequests:
		return outcome.TooLittleData, fmt.Sprintf(waitingFormat, "stable upstream", c.stable.Requests(), c.minRequests)
	}
	comparesLatency := !c.ignoresLatency && theirs.Trials > 0
	for _, q := range latencyQuantiles {
		latency := c.latencyCriteria().Compare(c.slowRates(q, c.pairs...))
		if comparesLatency && latency.ZScore > max(worst.ZScore, borderlineCanaryZScore) {
			worst = latency
			reason = describeLatency(q, c.pairs...)
		}
	}
	switch {
	case worst.Verdict == outcome.Worse:
	case worst.ZScore >= borderlineCanaryZScore && requests < borderlineMinRequestsFactor*c.minRequests:
		return outcome.TooLittleData, "waiting for a larger sample: " + reason
	case worst.ZScore < borderlineCanaryZScore && comparesLatency:
		reason += "; " + describeLatency(0.95, c.pairs...)
	}
	return worst.Verdict, reason
}

// classFailure returns why the canary fails in a single class, which the sum of all can hide, or "".
func (c *comparison) classFailure() (reason, route string) {
	byErrors := forOneClass(c.errorCriteria())
	for _, p := range slices.Concat(c.pairs, c.pairsAcrossSessions()) {
		if r := byErrors.Compare(standardizedRates(outcome.Sample.ErrorRate, p)); r.Verdict == outcome.Worse {
			return r.Reason(), p.String()
		}
	}
	if c.ignoresLatency {
		return "", ""
	}
	byLatency := forOneClass(c.latencyCriteria())
	for _, p := range c.pairs {
		for _, q := range latencyQuantiles {
			if byLatency.Compare(c.slowRates(q, p)).Verdict == outcome.Worse {
				return describeLatency(q, p), p.String()
			}
		}
	}
	return "", ""
}

func forOneClass(criteria outcome.Criteria) outcome.Criteria {
	criteria.MinZScore = classFailureZScore
	criteria.MinHits = classFailureHits
	return criteria
}

// minTrials applies the minimum sample to the totals, since the sides may never have that many requests in common.
func (c *comparison) minTrials() uint64 {
	if c.hasEnoughRequests {
		return 0
	}
	return math.MaxUint64
}

func (c *comparison) errorCriteria() outcome.Criteria {
	return outcome.Criteria{
		Format:      "error rate %v on the canary, compared with %v on the stable upstream",
		MinRatio:    toleratedErrorRateRatio,
		MinIncrease: toleratedErrorRateIncrease,
		MinZScore:   canaryFailureZScore,
		MinTrials:   c.minTrials(),
		StopsEarly:  true,
	}
}

func (c *comparison) latencyCriteria() outcome.Criteria {
	return outcome.Criteria{MinZScore: canaryFailureZScore, MinTrials: c.minTrials()}
}

// standardizedRates returns a rate of both sides for the same mix of pairs.
func standardizedRates(rate func(outcome.Sample) outcome.Proportion, pairs ...samplePair) (ours, theirs outcome.Proportion) {
	var strata []outcome.Stratum
	for _, p := range pairs {
		strata = append(strata, outcome.StratumOf(rate(p.candidate.Outcomes()), rate(p.stable.Outcomes())))
	}
	return outcome.Standardize(strata...)
}

// rejectsLikeRequests reports whether the canary's 4xx rate is also too high for the same mix of requests.
func (c *comparison) rejectsLikeRequests() bool {
	ours, theirs := standardizedRates(outcome.Sample.RejectionRate, c.pairs...)
	criteria := outcome.Criteria{MinIncrease: maxRejectedShare * (1 - theirs.Rate()), MinZScore: canaryFailureZScore}
	return criteria.Compare(ours, theirs).Verdict == outcome.Worse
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

func (c *comparison) toleratedLatency(usual time.Duration) time.Duration {
	return max(time.Duration(float64(usual)*c.toleratedLatencyRatio), usual+latencyMargin)
}

// slowRates returns the share of the canary's requests that are slower than the q-quantile of their pair tolerates, and the share that
// may be: about 1-q.
func (c *comparison) slowRates(q float64, pairs ...samplePair) (slow, expected outcome.Proportion) {
	var strata []outcome.Stratum
	for _, p := range pairs {
		n := p.stable.Successes()
		tolerated := c.toleratedLatency(p.stable.Latency.Quantile(q))
		strata = append(strata, outcome.Stratum{
			Candidate:      outcome.Proportion{Hits: p.candidate.Latency.CountAbove(tolerated), Trials: p.candidate.Successes()},
			BaselineRate:   1 - math.Ceil(q*float64(n))/float64(n+1), // the chance of exceeding that rank among n samples
			BaselineTrials: n,
		})
	}
	return outcome.Standardize(strata...)
}

// describeLatency words the q-quantiles of both sides for the same mix of pairs.
func describeLatency(q float64, pairs ...samplePair) string {
	const precision = 1000 // keeps the fractions of scaled counts
	var stable, candidate stats.Histogram
	addScaled := func(sum, h *stats.Histogram, size uint64) {
		scale := precision * float64(size) / float64(max(h.Count(), 1))
		for i, n := range h {
			sum[i] += uint64(float64(n) * scale)
		}
	}
	for _, p := range pairs {
		size := min(p.stable.Successes(), p.candidate.Successes())
		addScaled(&stable, &p.stable.Latency, size)
		addScaled(&candidate, &p.candidate.Latency, size)
	}
	return fmt.Sprintf("p%.0f latency %g ms on the canary, compared with %g ms on the stable upstream",
		100*q, stats.Milliseconds(candidate.Quantile(q)), stats.Milliseconds(stable.Quantile(q)))
}
