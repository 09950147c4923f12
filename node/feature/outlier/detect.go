package outlier

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/outcome"
	"github.com/weir-lb/weir/lb/upstream"
)

// attemptsByAddr holds the counts of proxy attempts to an upstream's servers, by server address.
type attemptsByAddr map[string]upstream.AttemptCounts

func (c attemptsByAddr) add(o attemptsByAddr) {
	for addr, outcomes := range o {
		sum := c[addr]
		sum.Add(&outcomes)
		c[addr] = sum
	}
}

// increaseSince returns how much each server's attempt counts in c have grown since earlier. It omits servers without
// new attempts, and those whose counters were reset.
func (c attemptsByAddr) increaseSince(earlier attemptsByAddr) attemptsByAddr {
	delta := attemptsByAddr{}
	for addr, now := range c {
		before := earlier[addr]
		wasReset := false
		subtract := func(n *uint64, m uint64) {
			wasReset = wasReset || *n < m
			*n = *n - m
		}
		subtract(&now.Attempts, before.Attempts)
		subtract(&now.Errors, before.Errors)
		for i := range now.Latency {
			subtract(&now.Latency[i], before.Latency[i])
		}
		if !wasReset && now != (upstream.AttemptCounts{}) {
			delta[addr] = now
		}
	}
	return delta
}

// Outlier detection compares the servers over the last 4, 8, 16 and 32 seconds: a short period shows a sudden failure,
// which older successes would dilute, and a long one has enough requests when there is little traffic.
const minWindowSeconds, maxWindowSeconds = 4, 32

// slidingWindow holds an upstream's proxy attempt counts for each recent second, newest first.
type slidingWindow []attemptsByAddr

// push adds one second of counts to the window. It deletes the counts of the absent addresses, so that earlier failures do
// not count against them when they return.
func (w *slidingWindow) push(second attemptsByAddr, absent []string) {
	*w = slices.Insert((*w)[:min(len(*w), maxWindowSeconds-1)], 0, second)
	for _, c := range *w {
		for _, addr := range absent {
			delete(c, addr)
		}
	}
}

func (w slidingWindow) hasAttempts() bool {
	return slices.ContainsFunc(w, func(second attemptsByAddr) bool { return len(second) > 0 })
}

// outlier is an upstream server whose error rate or latency is far worse than the others'.
type outlier struct {
	addr, reason string
	zScore       float64
}

// minZScore is the number of standard deviations by which an outlier must differ from the others. It is high because
// thousands of servers may be tested every second.
const minZScore = 5

// outliers returns the outliers in w, worst first.
func (w slidingWindow) outliers(conf *config.OutlierDetection) (list []outlier) {
	sum := attemptsByAddr{}
	found := map[string]bool{}
	for i, second := range w {
		sum.add(second)
		if n := i + 1; n < len(w) && (n < minWindowSeconds || n&(n-1) != 0) {
			continue
		}
		var all upstream.AttemptCounts
		for _, o := range sum {
			all.Add(&o)
		}
		for addr, own := range sum {
			if score, reason := compareWithOtherServers(&own, subtractCounts(all, &own), conf); reason != "" && !found[addr] {
				list = append(list, outlier{addr, fmt.Sprintf("%s, measured over the last %d s", reason, i+1), score})
				found[addr] = true
			}
		}
	}
	slices.SortFunc(list, func(a, b outlier) int { return cmp.Or(cmp.Compare(b.zScore, a.zScore), cmp.Compare(a.addr, b.addr)) })
	return list
}

func subtractCounts(all upstream.AttemptCounts, own *upstream.AttemptCounts) *upstream.AttemptCounts {
	all.Attempts = all.Attempts - own.Attempts
	all.Errors = all.Errors - own.Errors
	for i, n := range own.Latency {
		all.Latency[i] -= n
	}
	return &all
}

const (
	minErrorRateRatio = 2 // an outlier's error rate is at least this multiple of the others'
	// minOutlierLatency is the latency up to which a server is never an outlier.
	minOutlierLatency = 25 * time.Millisecond
)

// compareWithOtherServers returns by how many standard deviations a server is worse than the others, and how. The reason is
// empty unless the server is an outlier.
func compareWithOtherServers(own, others *upstream.AttemptCounts, conf *config.OutlierDetection) (score float64, reason string) {
	byErrors := outcome.Criteria{
		Format:      "error rate %v on this server, compared with %v on the other servers",
		MinRatio:    minErrorRateRatio,
		MinIncrease: float64(conf.ErrorMargin) / 100,
		MinZScore:   minZScore,
		MinTrials:   uint64(conf.MinRequests),
	}
	result := byErrors.Compare(errorRate(own), errorRate(others))
	if result.Verdict == outcome.Worse && conf.ErrorMargin > 0 {
		return result.ZScore, result.Reason()
	}
	if result.Verdict == outcome.TooLittleData || conf.LatencyRatio == 0 {
		return 0, ""
	}
	tolerated := max(medianLatency(others)*time.Duration(conf.LatencyRatio), minOutlierLatency)
	for bucket := range len(own.Latency) - 1 {
		if bound := upstream.LatencyBound(bucket); bound >= tolerated {
			slow := fractionSlowerThan(own, bucket)
			byLatency := outcome.Criteria{
				Format:    "%v of this server's responses, compared with %v on the other servers",
				MinHits:   slow.Trials/2 + 1, // its median is too slow
				MinZScore: minZScore,
			}
			result = byLatency.Compare(slow, fractionSlowerThan(others, bucket))
			if result.Verdict == outcome.Worse {
				return result.ZScore, fmt.Sprintf("latency above %v for %s", bound, result.Reason())
			}
			break
		}
	}
	return 0, ""
}

func errorRate(o *upstream.AttemptCounts) outcome.Proportion {
	// Cap errors at attempts: a stream session's failure may be counted in a later second than its attempt.
	return outcome.Proportion{Hits: min(o.Errors, o.Attempts), Trials: o.Attempts}
}

// fractionSlowerThan returns the share of responses in the latency histogram buckets above the given one.
func fractionSlowerThan(o *upstream.AttemptCounts, bucket int) (share outcome.Proportion) {
	for i, n := range o.Latency {
		share.Trials += n
		if i > bucket {
			share.Hits += n
		}
	}
	return share
}

// medianLatency estimates the median latency by linear interpolation within its bucket.
func medianLatency(o *upstream.AttemptCounts) (lower time.Duration) {
	rank := float64(fractionSlowerThan(o, 0).Trials) / 2
	for i, n := range o.Latency[:len(o.Latency)-1] {
		upper := upstream.LatencyBound(i)
		if n > 0 && rank <= float64(n) {
			return lower + time.Duration(float64(upper-lower)*rank/float64(n))
		}
		rank = rank - float64(n)
		lower = upper
	}
	return lower
}
