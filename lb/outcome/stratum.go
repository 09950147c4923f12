package outcome

import "math"

// Stratum holds the outcomes of one kind of trial, such as the requests for one route, in both groups.
type Stratum struct {
	Candidate      Proportion
	BaselineRate   float64
	BaselineTrials uint64
}

// StratumOf returns the Stratum of two proportions.
func StratumOf(candidate, baseline Proportion) Stratum {
	return Stratum{Candidate: candidate, BaselineRate: baseline.Rate(), BaselineTrials: baseline.Trials}
}

// Standardize sums strata so that both groups have the same mix of them. It scales down the group that is overrepresented in a stratum,
// and never scales up, so a test of the sums does not overstate the evidence. A stratum that one group lacks adds nothing.
func Standardize(strata ...Stratum) (candidate, baseline Proportion) {
	// The ratio of the groups' sizes is weighted by the precision of each stratum, so that a lopsided one does not shrink the others.
	var candidateWeight, baselineWeight float64
	for _, s := range strata {
		n := float64(s.Candidate.Trials)
		m := float64(s.BaselineTrials)
		weight := n * m / max((n+m)*(n+m), 1)
		candidateWeight += weight * n
		baselineWeight += weight * m
	}
	if baselineWeight == 0 {
		return candidate, baseline
	}
	ratio := candidateWeight / baselineWeight
	var trials, candidateHits, baselineHits float64
	for _, s := range strata {
		n := min(float64(s.Candidate.Trials), ratio*float64(s.BaselineTrials))
		trials += n
		candidateHits += n * s.Candidate.Rate()
		baselineHits += n * s.BaselineRate
	}
	return roundedProportion(candidateHits, trials), roundedProportion(baselineHits/ratio, trials/ratio)
}

func roundedProportion(hits, trials float64) Proportion {
	return Proportion{Hits: uint64(math.Round(hits)), Trials: uint64(math.Round(trials))}
}
