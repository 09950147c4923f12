package outcome

import (
	"fmt"
	"math"
)

// Proportion counts how often an event, such as an error, occurred (Hits) in a number of Trials.
type Proportion struct{ Hits, Trials uint64 }

// Rate returns Hits divided by Trials, or 0 if there are no trials.
func (o Proportion) Rate() float64 { return float64(o.Hits) / float64(max(o.Trials, 1)) }

// String returns the rate with its counts, such as "6.0% (60 of 1000)".
func (o Proportion) String() string {
	return fmt.Sprintf("%.1f%% (%d of %d)", 100*o.Rate(), o.Hits, o.Trials)
}

// zScore returns by how many standard deviations the rate of a exceeds that of b, or 0 if it does not. It is the square root
// of the likelihood-ratio statistic (G-test), which unlike the z-test stays accurate with rare hits and samples of very
// different sizes.
func zScore(a, b Proportion) float64 {
	if b.Trials == 0 || a.Rate() <= b.Rate() {
		return 0
	}
	pooled := Proportion{a.Hits + b.Hits, a.Trials + b.Trials}
	return math.Sqrt(max(0, 2*(a.logLikelihood()+b.logLikelihood()-pooled.logLikelihood())))
}

// logLikelihood returns the log-likelihood of o at its own rate.
func (o Proportion) logLikelihood() (sum float64) {
	for _, n := range []uint64{o.Hits, o.Trials - o.Hits} {
		if n > 0 {
			sum += float64(n) * math.Log(float64(n)/float64(o.Trials))
		}
	}
	return sum
}
