package outlier

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/outcome"
)

// attemptsByAddr holds the counts of proxy attempts to an upstream's servers, by server address.
type attemptsByAddr map[string]outcome.Counts

// increaseSince returns how much each server's attempt counts in c have grown since earlier. It omits servers without
// new attempts, and those whose counters were reset.
func (c attemptsByAddr) increaseSince(earlier attemptsByAddr) attemptsByAddr {
	increase := attemptsByAddr{}
	for addr, counts := range c {
		if growth := counts.Since(earlier[addr]); growth != (outcome.Counts{}) {
			increase[addr] = growth
		}
	}
	return increase
}

// Outlier detection compares the servers over the last 4, 8, 16 and 32 seconds: a short period shows a sudden failure,
// which older successes would dilute, and a long one has enough requests when there is little traffic.
const minWindowSeconds, maxWindowSeconds = 4, 32

// recentAttempts holds the attempts at an upstream's servers on all nodes, in slots of one second.
type recentAttempts struct {
	second  int64 // the current slot, which is the number of seconds that have been observed
	windows map[string]*outcome.Window
}

func newRecentAttempts(secondsWithoutAttempts int) *recentAttempts {
	return &recentAttempts{second: int64(secondsWithoutAttempts), windows: map[string]*outcome.Window{}}
}

// push adds the next second, with the counts of each node. It forgets the absent addresses, so that earlier failures do not count
// against them when they return.
func (r *recentAttempts) push(absent []string, ofNodes ...attemptsByAddr) {
	r.second++
	for _, ofNode := range ofNodes {
		for addr, counts := range ofNode {
			if r.windows[addr] == nil {
				r.windows[addr] = new(outcome.Window)
			}
			r.windows[addr].Add(r.second, counts)
		}
	}
	for _, addr := range absent {
		delete(r.windows, addr)
	}
	maps.DeleteFunc(r.windows, func(_ string, w *outcome.Window) bool {
		w.Keep(maxWindowSeconds, r.second)
		return w.IsEmpty()
	})
}

// outlier is an upstream server whose error rate or latency is far worse than the others'.
type outlier struct {
	addr, reason string
	zScore       float64
}

// minZScore is the number of standard deviations by which an outlier must differ from the others. It is high because
// thousands of servers may be tested every second.
const minZScore = 5

// outliers returns the outliers, worst first.
func (r *recentAttempts) outliers(u *config.Upstream) (list []outlier) {
	found := map[string]bool{}
	sums := make(attemptsByAddr, len(r.windows))
	for seconds := minWindowSeconds; seconds <= maxWindowSeconds; seconds *= 2 {
		var all outcome.Counts
		for addr, w := range r.windows {
			sums[addr] = w.Sum(seconds, r.second)
			if u.HasAffinity() {
				sums[addr] = withoutErrorsOfClients(sums[addr])
			}
			all = all.Plus(sums[addr])
		}
		for addr, own := range sums {
			if score, reason := compareWithOtherServers(own, all.Since(own), &u.Outlier); reason != "" && !found[addr] {
				reason += fmt.Sprintf(", measured over the last %d s", min(int64(seconds), r.second))
				list = append(list, outlier{addr, reason + outcome.TruncationNote(own.Truncated, own.Errors), score})
				found[addr] = true
			}
		}
	}
	slices.SortFunc(list, func(a, b outlier) int { return cmp.Or(cmp.Compare(b.zScore, a.zScore), cmp.Compare(a.addr, b.addr)) })
	return list
}

// brokenShare is the error rate at which hardly any client of a server is served.
const brokenShare = 0.9

// withoutErrorsOfClients drops truncated responses and gRPC errors from the counts of a server that has its own clients, unless it is
// broken. They are normal for some clients, such as one with an idle watch, and would follow it from one ejected server to the next.
func withoutErrorsOfClients(c outcome.Counts) outcome.Counts {
	if c.ErrorRate().Rate() < brokenShare {
		c.Errors -= min(c.Errors, c.Truncated+c.GRPCErrors)
		c.Truncated = 0
	}
	return c
}

const (
	minErrorRateRatio = 2 // an outlier's error rate is at least this multiple of the others'
	// minOutlierLatency is the latency up to which a server is never an outlier.
	minOutlierLatency = 25 * time.Millisecond
)

// compareWithOtherServers returns by how many standard deviations a server is worse than the others, and how. The reason is
// empty unless the server is an outlier.
func compareWithOtherServers(own, others outcome.Counts, conf *config.OutlierDetection) (score float64, reason string) {
	byErrors := outcome.Criteria{
		Format:      "error rate %v on this server, compared with %v on the other servers",
		MinRatio:    minErrorRateRatio,
		MinIncrease: float64(conf.ErrorMargin) / 100,
		MinZScore:   minZScore,
		MinTrials:   uint64(conf.MinRequests),
	}
	result := byErrors.Compare(own.ErrorRate(), others.ErrorRate())
	if result.Verdict == outcome.Worse && conf.ErrorMargin > 0 {
		return result.ZScore, result.Reason()
	}
	if result.Verdict == outcome.TooLittleData || conf.LatencyRatio == 0 {
		return 0, ""
	}
	tolerated := max(others.Latencies.Median()*time.Duration(conf.LatencyRatio), minOutlierLatency)
	for bucket, bound := range outcome.LatencyBounds {
		if bound >= tolerated {
			slow := own.Latencies.SlowerThan(bucket)
			byLatency := outcome.Criteria{
				Format:    "%v of this server's responses, compared with %v on the other servers",
				MinHits:   slow.Trials/2 + 1, // its median is too slow
				MinZScore: minZScore,
			}
			result = byLatency.Compare(slow, others.Latencies.SlowerThan(bucket))
			if result.Verdict == outcome.Worse {
				return result.ZScore, fmt.Sprintf("latency above %v for %s", bound, result.Reason())
			}
			break
		}
	}
	return 0, ""
}
