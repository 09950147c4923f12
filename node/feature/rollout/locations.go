package rollout

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/outcome"
)

// A broken location may have too little of the traffic to show in the total, so the watch also judges each location of the previous
// version by the requests that it would have received.

const (
	maxLocationsPerInterval = 500 // the busiest ones are kept
	minServedByBusyLocation = 10  // in the baseline
	maxLocationNameLen      = 200

	minLostShare      = 0.5  // the share of its served requests that a location must have lost by the end of the watch
	minFailedOfLost   = 0.25 // the share of the lost requests that must show up as failures; clients that fail may back off
	minFailureRise    = 0.25 // of the failure rate
	minLossZScore     = 3
	minTotalLoss      = 7 // if so many requests are expected, none arrives by chance in one of 1000 watches
	alwaysFailingRate = 0.9
)

// locationHost is a Host that also counts requests by location. Without it, the watch judges only the totals.
type locationHost interface {
	LocationOutcomes() outcome.LocationSource
}

// locationCounts returns the counts of the busiest locations since the last call with reset.
func (s *Service) locationCounts(reset bool) map[outcome.Location]outcome.Sample {
	h, ok := s.Host.(locationHost)
	if !ok {
		return nil
	}
	all := h.LocationOutcomes().Counts(reset)
	if len(all) <= maxLocationsPerInterval {
		return all
	}
	keys := slices.SortedFunc(maps.Keys(all), func(a, b outcome.Location) int { return cmp.Compare(all[b].Total(), all[a].Total()) })
	busiest := make(map[outcome.Location]outcome.Sample, maxLocationsPerInterval)
	for _, key := range keys[:maxLocationsPerInterval] {
		busiest[key] = all[key]
	}
	return busiest
}

// setLocationWatchLocked starts the watch of the locations for a rollout, unless it has been started. An empty ID stops it.
func (s *Service) setLocationWatchLocked(rolloutID string) {
	h, ok := s.Host.(locationHost)
	if !ok || s.localState.locationWatchID == rolloutID {
		return
	}
	s.localState.locationWatchID = rolloutID
	if rolloutID == "" {
		h.LocationOutcomes().StopWatch()
	} else {
		h.LocationOutcomes().StartWatch()
	}
}

// locationChange holds the requests for one location before and after the activation.
type locationChange struct {
	outcome.Location
	history trafficHistory // the location's baseline, since its first request
	before  outcome.Sample // the sum of history
	after   outcome.LocationSample
	elapsed time.Duration // since the activation
	scale   float64       // elapsed as a multiple of the length of history
}

// failingLocations returns the locations that have new failures or hang, those with the most failures first.
func failingLocations(watched map[outcome.Location]outcome.LocationSample, baseline trafficHistory, elapsed time.Duration) []*locationChange {
	var list []*locationChange
	for key, after := range watched {
		if after.Failures() == 0 && after.InFlight() == 0 {
			continue
		}
		if c := newLocationChange(key, baseline, after, elapsed); c.newFailures() > 0 || c.hangs() {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b *locationChange) int { return cmp.Compare(b.newFailures(), a.newFailures()) })
	return list
}

func newLocationChange(key outcome.Location, baseline trafficHistory, after outcome.LocationSample, elapsed time.Duration) *locationChange {
	c := &locationChange{Location: key, after: after, elapsed: elapsed}
	for i := range baseline {
		if sample := baseline[i].locations[key]; sample.Total() > 0 || c.history != nil {
			c.history = append(c.history, trafficInterval{Length: baseline[i].Length, Traffic: outcome.Traffic{outcome.Requests: sample}})
		}
	}
	before, length := c.history.sum(outcome.Requests)
	c.before = before
	c.scale = elapsed.Seconds() / max(length, time.Second).Seconds()
	return c
}

// expected returns what a count of the baseline amounts to in the time since the activation.
func (c *locationChange) expected(before uint64) float64 { return float64(before) * c.scale }

func (c *locationChange) newFailures() float64 {
	return float64(c.after.Failures()) - c.expected(c.before.Failures())
}

// lost returns by how many the served requests fall short of the baseline.
func (c *locationChange) lost() float64 { return c.expected(c.before.Served) - float64(c.after.Served) }

// hasLost reports whether the served requests have fallen by a share, and by more than chance explains.
func (c *locationChange) hasLost(share float64) bool { return c.isShortfall(c.lost(), share) }

func (c *locationChange) isShortfall(missing, share float64) bool {
	expected := c.expected(c.before.Served)
	return missing > max(share*expected, minLossZScore*math.Sqrt(expected*(1+c.scale)))
}

func (c *locationChange) wasBusy() bool {
	return c.before.Served >= minServedByBusyLocation && !c.history.hasEnded(outcome.Requests)
}

// justBefore returns the last few requests of the baseline, which show a failure that began shortly before the rollout.
func (c *locationChange) justBefore() (last outcome.Sample, length time.Duration) {
	for i := len(c.history) - 1; i >= 0 && (last.Total() < minErrorsForRollback || length < time.Second); i-- {
		last = last.Plus(c.history[i].Traffic[outcome.Requests])
		length += c.history[i].Length
	}
	return last, length
}

// wasFailing reports whether the location had failures instead of served requests just before the activation.
func (c *locationChange) wasFailing() bool {
	last, length := c.justBefore()
	servedFew := perSecond(last.Served, length) <= quietShare*c.history.servedPerSecond(outcome.Requests)
	return servedFew && last.FailureRate().Rate() >= 1-quietShare
}

// longestPause returns the longest time in the baseline in which no request was served.
func (c *locationChange) longestPause() (longest time.Duration) {
	var pause time.Duration
	for i := range c.history {
		pause += c.history[i].Length
		if c.history[i].Traffic[outcome.Requests].Served > 0 {
			pause = 0
		}
		longest = max(longest, pause)
	}
	return longest
}

// servesOtherClients reports whether the location has more than one client, and all but the worst fare about as before.
func (c *locationChange) servesOtherClients() bool {
	others := c.after.Since(c.after.WorstClient)
	return others.Served > 0 && others.FailureRate().Rate() < c.before.FailureRate().Rate()+minFailureRise
}

// hasCollapsed reports whether failures have replaced the requests that the location served. Traffic varies, so only a clear case
// counts before the end of the watch.
func (c *locationChange) hasCollapsed(isOver bool) bool {
	if !c.wasBusy() || c.wasFailing() || c.servesOtherClients() {
		return false
	}
	hasFallen := c.elapsed >= settleTime+2*c.longestPause() && c.hasLost(1-quietShare)
	if isOver {
		hasLostAll := c.after.Served == 0 && c.lost() >= minTotalLoss
		hasFallen = c.elapsed > c.longestPause() && (c.hasLost(minLostShare) || hasLostAll)
	}
	criteria := outcome.Criteria{MinHits: minErrorsForRollback, MinZScore: minZScore}
	failsMore := criteria.Compare(c.after.FailureRate(), c.before.FailureRate()).Verdict == outcome.Worse
	return hasFallen && failsMore && c.newFailures() >= minFailedOfLost*c.lost()
}

// hangs reports whether the requests of a busy location no longer end. Requests that take long by nature, such as long polls, keep
// ending at their usual rate, if those of the previous version are counted too.
func (c *locationChange) hangs() bool {
	if !c.wasBusy() || c.after.InFlight() == 0 || c.elapsed <= 2*c.longestPause() {
		return false
	}
	expected := c.expected(c.before.Served)
	missing := expected - float64(c.after.Total()+c.after.Earlier)
	if c.after.Total() == 0 { // a fixed number of clients sends nothing more while it waits
		return missing >= max(minTotalLoss, (1-quietShare)*expected)
	}
	return c.isShortfall(missing, minLostShare) && float64(c.after.InFlight()) >= minFailedOfLost*missing
}

// unrelatedErrors returns how many of the new errors are not the version's: those of a location that already failed, and those that
// one client or a rate limit has added to the requests that are still served.
func (c *locationChange) unrelatedErrors(isOver bool) uint64 {
	added := max(0, math.Ceil(float64(c.after.Errors)-c.expected(c.before.Errors)))
	if last, _ := c.justBefore(); c.wasFailing() && last.Errors >= max(minErrorsForRollback, last.Rejected) {
		return uint64(added)
	}
	replaceServed := c.lost() >= added/2 && (c.hasLost(0) || !c.servesOtherClients())
	servesFewer := replaceServed || c.hasLost(minLostShare) || (isOver && c.after.Served == 0)
	if !c.wasBusy() || servesFewer {
		return 0
	}
	noise := c.after.Limited
	if c.after.WorstClient.FailureRate().Rate() >= alwaysFailingRate {
		noise = max(noise, c.after.WorstClient.Errors)
	}
	return min(noise, uint64(added))
}

func describeLocation(l outcome.Location) string {
	return "location " + truncate(l.Name, maxLocationNameLen) + " of server " + truncate(l.Server, maxLocationNameLen)
}

// String names the location with its counts.
func (c *locationChange) String() string {
	return fmt.Sprintf("%s: rejections were %s and errors %s, compared with %s and %s before",
		describeLocation(c.Location), c.after.RejectionRate(), c.after.ErrorRate(), c.before.RejectionRate(), c.before.ErrorRate())
}

// findCollapsedLocation returns how a location's served requests have collapsed, or "".
func findCollapsedLocation(locations []*locationChange, isOver bool) string {
	for _, c := range locations {
		var detail string
		switch {
		case c.hasCollapsed(isOver):
			detail = c.String()
		case isOver && c.hangs():
			detail = fmt.Sprintf("%s: clients are still waiting (%d of %d)", describeLocation(c.Location), c.after.InFlight(), c.after.Started)
		default:
			continue
		}
		return fmt.Sprintf("served requests fell from %.1f to %.1f a second in %s%s",
			c.history.servedPerSecond(outcome.Requests), perSecond(c.after.Served, c.elapsed), detail, closeLocationHint)
	}
	return ""
}

// withoutUnrelatedErrors returns total without the errors that the version has not caused.
func withoutUnrelatedErrors(total trafficInterval, locations []*locationChange, isOver bool) trafficInterval {
	requests := &total.Traffic[outcome.Requests]
	for _, c := range locations {
		requests.Errors -= min(requests.Errors, c.unrelatedErrors(isOver))
	}
	return total
}

// describeWorstLocation returns the end of a failure of the total: the location with the highest count, if there is one, and a hint.
func describeWorstLocation(locations []*locationChange, count func(*locationChange) float64) string {
	if len(locations) == 0 {
		return skipWatchHint
	}
	worst := slices.MaxFunc(locations, func(a, b *locationChange) int { return cmp.Compare(count(a), count(b)) })
	if count(worst) < 1 {
		return skipWatchHint
	}
	return "; most affected is " + worst.String() + closeLocationHint
}
