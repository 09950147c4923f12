package release

import (
	"fmt"
	"slices"

	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/stats"
)

// Some classes reach only the canary: at 100%, the stable upstream gets no request without a session. These unmatched requests were part of
// the earlier traffic, whose classes are not known. A release does not change the traffic of both sides together, so their bad outcomes are
// taken as a share of that, and compared with the earlier share. The limits are wide, because users come and go.
const (
	// A class is unmatched if the stable upstream has fewer than minMatchedRequests of it, and the canary unmatchedFactor times as many.
	minMatchedRequests = 100
	unmatchedFactor    = 4

	unmatchedRateRatio = 3 // the share of bad outcomes may be this multiple of the earlier one
	// maxUnmatchedErrorShare is the share of the canary's requests that may fail if there is too little earlier traffic for a closer limit.
	maxUnmatchedErrorShare = 0.25

	unmatchedLatencyQuantile = 0.99 // of the earlier traffic; it is high, so that it includes the slow routes
	maxUnmatchedSlowShare    = 0.05
)

func (p samplePair) isUnmatched() bool {
	n := p.stable.Requests()
	return n < minMatchedRequests && n*unmatchedFactor < p.candidate.Requests()
}

// nextBaseline returns the earlier traffic for the next step: the stable upstream's, and the classes that only the canary has had.
func nextBaseline(stable canary.Sample, classes []*classSamples) *canary.Sample {
	for _, c := range classes {
		if (samplePair{stable: &c.stable, candidate: &c.candidate}).isUnmatched() {
			stable.Add(&c.candidate)
		}
	}
	return &stable
}

// unmatchedFailure returns why the canary fails by its unmatched requests, or "".
func (c *comparison) unmatchedFailure() string {
	unmatched := slices.DeleteFunc(slices.Clone(c.pairs), func(p samplePair) bool { return !p.isUnmatched() })
	before := c.baseline.Outcomes()
	failed := c.unexplained(unmatched, c.uncomparedErrorRate)
	ofAll := outcome.Proportion{Hits: failed.Hits, Trials: c.allRequests}
	hasRisen := c.errorCriteria().Compare(ofAll, c.uncomparedErrorRate(before)).Verdict == outcome.Worse
	if hasRisen || c.isSignificant(failed, maxUnmatchedErrorShare) {
		return fmt.Sprintf("error rate %v on the canary, compared with %v earlier on the stable upstream", failed, before.ErrorRate())
	}
	if c.percent < 100 {
		return ""
	}
	rejected := c.unexplained(unmatched, outcome.Sample.RejectionRate)
	if c.hasEnoughRequests && c.isSignificant(rejected, maxRejectedShareWithoutStable) {
		return fmt.Sprintf("4xx rate %v on the canary, compared with %v earlier on the stable upstream", rejected, before.RejectionRate())
	}
	return c.unmatchedLatencyFailure(unmatched)
}

// unexplained returns the bad outcomes of unmatched classes, as a share of all the canary's requests. It leaves out those that the stable
// upstream has too, or had earlier.
func (c *comparison) unexplained(unmatched []samplePair, rate func(outcome.Sample) outcome.Proportion) outcome.Proportion {
	bad := outcome.Proportion{Trials: c.candidate.Requests()}
	for _, p := range unmatched {
		if ours := rate(p.candidate.Outcomes()); ours.Rate() > unmatchedRateRatio*rate(p.stable.Outcomes()).Rate() {
			bad.Hits += ours.Hits
		}
	}
	if float64(bad.Hits) <= unmatchedRateRatio*rate(c.baseline.Outcomes()).Rate()*float64(c.allRequests) {
		bad.Hits = 0
	}
	bad.Hits = min(bad.Hits, bad.Trials) // a node reads its classes after its totals
	return bad
}

// isSignificant reports whether bad is at least share, in enough requests to tell.
func (c *comparison) isSignificant(bad outcome.Proportion, share float64) bool {
	criteria := c.errorCriteria()
	criteria.MinIncrease = share
	criteria.StopsEarly = bad.Rate() >= 2*share
	return criteria.Compare(bad, outcome.Proportion{Trials: c.minRequests}).Verdict == outcome.Worse
}

// unmatchedLatencyFailure leaves out requests with a session, because a new user may favor a slow route that nobody used earlier.
func (c *comparison) unmatchedLatencyFailure(unmatched []samplePair) string {
	n := c.baseline.Successes()
	if c.ignoresLatency || n < c.minRequests {
		return ""
	}
	usual := c.baseline.Latency.Quantile(unmatchedLatencyQuantile)
	slow := outcome.Proportion{Trials: c.allRequests}
	for _, p := range unmatched {
		if !p.HasSession {
			slow.Hits += p.candidate.Latency.CountAbove(c.toleratedLatency(max(usual, p.stable.Latency.Quantile(1))))
		}
	}
	slow.Hits = min(slow.Hits, slow.Trials)
	allowed := outcome.Proportion{Hits: uint64(maxUnmatchedSlowShare * float64(n)), Trials: n}
	if c.latencyCriteria().Compare(slow, allowed).Verdict != outcome.Worse {
		return ""
	}
	return fmt.Sprintf("latency above %g ms on the canary for %v of all requests, compared with a p99 of %g ms earlier on the stable upstream",
		stats.Milliseconds(c.toleratedLatency(usual)), slow, stats.Milliseconds(usual))
}

// pairsAcrossSessions pairs each unmatched class without a session with the same route's stable requests that have one. Only their 5xx
// rates are comparable: without a session, a route may well be slower, or respond with 401.
func (c *comparison) pairsAcrossSessions() (pairs []samplePair) {
	for _, p := range c.pairs {
		if !p.isUnmatched() || p.HasSession || p.stable.Errors > 0 {
			continue
		}
		i := slices.IndexFunc(c.pairs, func(o samplePair) bool { return o.HasSession && o.Route == p.Route })
		if i >= 0 && c.unexplained([]samplePair{p}, outcome.Sample.ErrorRate).Hits > 0 {
			p.stable = c.pairs[i].stable
			pairs = append(pairs, p)
		}
	}
	return pairs
}
