package outcome

import (
	"fmt"
	"math"
)

// Criteria say when a candidate's share of bad outcomes is worse than a baseline's. The difference must be both large enough to
// matter and statistically significant.
type Criteria struct {
	// Format words the reason. Its two operands are the Proportion of the candidate and that of the baseline.
	Format string

	MinRatio    float64 // the candidate's rate is at least this multiple of the baseline's
	MinIncrease float64 // and exceeds it by at least this much
	MinHits     uint64  // the candidate has at least this many bad outcomes
	MinZScore   float64 // choose it higher the more often the comparison is repeated

	MinTrials  uint64 // there is too little data while either side has fewer trials
	StopsEarly bool   // a clear failure is Worse even before MinTrials
}

// A clear failure has at least these many bad outcomes and standard deviations.
const (
	clearFailureHits   = 10
	clearFailureZScore = 5
)

// Verdict is the conclusion of a comparison.
type Verdict uint8

// The verdicts.
const (
	NotWorse Verdict = iota
	TooLittleData
	Worse
)

// Result is a Verdict with its evidence.
type Result struct {
	Verdict Verdict
	// ZScore is the number of standard deviations by which the candidate is worse, or 0 if the difference is too small to matter.
	ZScore float64

	format              string
	candidate, baseline Proportion
}

// Reason describes both sides of the comparison.
func (r Result) Reason() string { return fmt.Sprintf(r.format, r.candidate, r.baseline) }

// Compare reports whether the candidate has a higher share of bad outcomes than the baseline.
func (c Criteria) Compare(candidate, baseline Proportion) Result {
	r := Result{format: c.Format, candidate: candidate, baseline: baseline}
	threshold := max(baseline.Rate()*c.MinRatio, baseline.Rate()+c.MinIncrease)
	if candidate.Rate() >= threshold && candidate.Hits >= c.MinHits {
		r.ZScore = zScore(candidate, baseline)
	}
	isClear := r.ZScore >= clearFailureZScore && candidate.Hits >= clearFailureHits
	switch {
	case c.StopsEarly && isClear:
		r.Verdict = Worse
	case min(candidate.Trials, baseline.Trials) < c.MinTrials:
		r.Verdict = TooLittleData
	case r.ZScore > 0 && r.ZScore >= c.MinZScore:
		r.Verdict = Worse
	}
	return r
}

// minShortfallZScore is the number of standard deviations by which the count of served clients must fall short of the expected one.
const minShortfallZScore = 3

// CompareRejections reports whether the candidate rejects clients that the baseline would have served. A scanner adds rejections
// too, but leaves the others served, so the number of served clients must also have fallen.
//
// scale is the traffic that the candidate should get, as a multiple of the baseline's. c.MinIncrease is the share of the served
// clients that must have been lost.
func (c Criteria) CompareRejections(candidate, baseline Sample, scale float64) Result {
	expected := float64(baseline.Served) * scale
	shortfall := expected - float64(candidate.Served)
	hasFallen := shortfall > max(c.MinIncrease*expected, minShortfallZScore*math.Sqrt(expected*(1+scale)))
	if float64(candidate.Malformed) < c.MinIncrease*expected { // too few to be the missing clients, so they are a scanner's
		candidate = candidate.WithoutMalformed()
	}
	c.MinIncrease *= 1 - baseline.RejectionRate().Rate()
	if !hasFallen {
		c.MinIncrease = math.Inf(1)
	}
	return c.Compare(candidate.RejectionRate(), baseline.RejectionRate())
}
