package monitor

import (
	"fmt"
	"math"
	"time"

	"github.com/weir-lb/weir/lb/outcome"
)

// A server is compared with its peers over two periods. The short one shows a sudden failure, which older successes would dilute, and
// the long one has enough requests when there is little traffic. Both begin at the start of a slot, so they are up to a slot shorter.
const (
	slotLength  = 15 * time.Second
	shortPeriod = time.Minute
	longPeriod  = 5 * time.Minute
)

// serverWindow holds this node's attempts at one server in the long period.
type serverWindow struct {
	attempts              outcome.Window
	firstError, lastError time.Time // of errors that are less than longPeriod apart
	lastAnswer            time.Time // the end of the last attempt that got a response
	isReported            bool      // the last check has warned of its errors
	warningEnded          time.Time
	sinceWarning          outcome.Counts
}

func slotOf(t time.Time) int64 { return t.Unix() / int64(slotLength/time.Second) }

func (w *serverWindow) add(now time.Time, c outcome.Counts) {
	w.attempts.Add(slotOf(now), c)
	w.sinceWarning = w.sinceWarning.Plus(c)
	if c.Attempts > c.Failures+c.Abandoned {
		w.lastAnswer = now
	}
	if c.Errors > 0 {
		if now.Sub(w.lastError) > longPeriod {
			w.firstError = now
		}
		w.lastError = now
	}
}

// expire drops the slots outside the long period, and reports whether none is left.
func (w *serverWindow) expire(now time.Time) bool {
	w.attempts.Keep(int(longPeriod/slotLength), slotOf(now))
	return w.attempts.IsEmpty()
}

// sum returns the counts of a period. w may be nil.
func (w *serverWindow) sum(now time.Time, period time.Duration) outcome.Counts {
	if w == nil {
		return outcome.Counts{}
	}
	return w.attempts.Sum(int(period/slotLength), slotOf(now))
}

func (w *serverWindow) setReported(now time.Time, isReported bool) {
	if w.isReported && !isReported {
		w.warningEnded = now
		w.sinceWarning = outcome.Counts{}
	}
	w.isReported = isReported
}

// hasNewEvidence keeps a stray error from reviving a warning with the errors that led to the last one.
func (w *serverWindow) hasNewEvidence(now time.Time) bool {
	if w.isReported || now.Sub(w.warningEnded) > longPeriod {
		return true
	}
	share := w.sinceWarning.ErrorRate()
	return share.Hits >= minBadAttempts && share.Rate() >= minErrorRateIncrease
}

// keepsFailing reports whether the time since the last error is no more than a plausible pause between two of them.
// A warning thus ends 10 seconds after the last of frequent errors, and up to 2 minutes after the last of rare ones.
func (w *serverWindow) keepsFailing(now time.Time) bool {
	meanPause := min(w.lastError.Sub(w.firstError), longPeriod) / time.Duration(max(w.sum(now, longPeriod).Errors, 1))
	return now.Sub(w.lastError) < min(max(8*meanPause, 10*time.Second), 2*time.Minute)
}

// comparison holds the attempts at a server and at the other servers of its upstream in one period.
type comparison struct {
	Own    outcome.Counts `json:"own"`
	Others outcome.Counts `json:"others"`
}

// comparisons holds a comparison for each of comparedPeriods. It is part of an RPC format.
type comparisons [len(comparedPeriods)]comparison

var comparedPeriods = [...]struct {
	length time.Duration
	name   string
}{{shortPeriod, "the last minute"}, {longPeriod, "the last 5 minutes"}}

func (c comparisons) plus(o comparisons) comparisons {
	for i := range c {
		c[i].Own = c[i].Own.Plus(o[i].Own)
		c[i].Others = c[i].Others.Plus(o[i].Others)
	}
	return c
}

// The standard deviations by which one of two servers must differ. A false warning costs more than a false notice.
// If the other server has none, that takes about 12 errors or 7 slow attempts; with three servers, 8 or 5.
const errorZScore, slowZScore = 4, 3

// zScoreAmong raises a z-score so that an upstream with more servers has no more false reports.
func zScoreAmong(servers int, z float64) float64 {
	return math.Sqrt(z*z + 2*math.Log(float64(max(servers, 2))/2))
}

// minErrorRateIncrease is by how much a server's error rate must exceed the others'.
const minErrorRateIncrease = 0.02

// attemptsToShowRecovery is the number of attempts with which the short period overrules the long one.
const attemptsToShowRecovery = 1000

// excessErrors describes how the server has failed far more often than the others, or returns "". The thresholds are lower for a
// server that isReported, so that the warning does not flap.
func (c comparisons) excessErrors(minZScore float64, isReported bool) (cause string, hasRecovered bool) {
	criteria := outcome.Criteria{MinRatio: 3, MinIncrease: minErrorRateIncrease, MinZScore: minZScore}
	if isReported {
		criteria = outcome.Criteria{MinRatio: 2, MinIncrease: minErrorRateIncrease / 2, MinZScore: minZScore / 2}
	}
	for i, p := range c {
		own := p.Own.ErrorRate()
		others := p.Others.ErrorRate()
		isTooFew := minZScore > 0 && own.Hits < minBadAttempts
		if !isTooFew && criteria.Compare(own, others).Verdict == outcome.Worse {
			note := outcome.TruncationNote(p.Own.Truncated, p.Own.Errors)
			return fmt.Sprintf("%v of its attempts in %s, against %v%s", own, comparedPeriods[i].name, others, note), hasRecovered
		}
		hasRecovered = own.Trials >= attemptsToShowRecovery
	}
	return "", false
}

// minBadAttempts is the number of failed or slow attempts below which nothing is reported.
const minBadAttempts = 3

// excessLatency describes how the server has been far slower than the others, or returns "". It compares shares and not medians, so
// that one slow path shows. The others are measured by the next lower bound, or 1.1 s would be far slower than 0.9 s.
func (c comparisons) excessLatency(minZScore float64) string {
	criteria := outcome.Criteria{MinRatio: 5, MinIncrease: 0.001, MinZScore: minZScore}
	for i, p := range c {
		for bound := len(outcome.SlowBounds) - 1; bound > 0; bound-- {
			own := p.Own.Share(p.Own.Slow[bound])
			isTooFew := minZScore > 0 && own.Hits < minBadAttempts
			if !isTooFew && criteria.Compare(own, p.Others.Share(p.Others.Slow[bound-1])).Verdict == outcome.Worse {
				return fmt.Sprintf("%v of its attempts in %s took over %v, against %v",
					own, comparedPeriods[i].name, outcome.SlowBounds[bound], p.Others.Share(p.Others.Slow[bound]))
			}
		}
	}
	return ""
}

// isSuspect reports whether the attempts of other nodes might prove the server to be worse than the others.
func (c comparisons) isSuspect() bool {
	long := c[len(c)-1]
	if long.Others.Attempts == 0 { // as with sticky clients, or a preferred locality
		return long.Own.Errors+long.Own.Slow[1] > 0
	}
	cause, _ := c.excessErrors(0, true)
	return cause != "" || c.excessLatency(0) != ""
}
