package rollout

import (
	"time"

	"github.com/weir-lb/weir/lb/outcome"
)

// A version that clients cannot reach causes no errors on the node; it only makes the traffic stop. So does the end of a load
// test. This file detects such a collapse, and tells the two apart.

const (
	quietShare        = 0.2 // an interval is quiet if it serves less than this share of the usual rate
	minQuietIntervals = 3

	collapseZScore      = 4.5 // high, because the test is repeated every second
	finalCollapseZScore = 3   // for the single test at the end of the watch
)

// quietTail returns the intervals at the end of recent in which hardly any client was served, if baseline makes so many of them
// improbable. It counts intervals instead of requests, because requests come in bursts.
func quietTail(baseline, recent trafficHistory, kind outcome.TrafficKind, minZScore float64) trafficHistory {
	threshold := quietShare * baseline.servedPerSecond(kind)
	isQuiet := func(h trafficHistory, i int) bool { return h[i:i+1].servedPerSecond(kind) < threshold }
	var usual outcome.Proportion
	for i := range baseline {
		if baseline[i].Length >= time.Second/2 { // a shorter one, cut off by an activation, is often empty by chance
			usual.Trials++
			if isQuiet(baseline, i) {
				usual.Hits++
			}
		}
	}
	start := len(recent)
	for start > 0 && isQuiet(recent, start-1) {
		start--
	}
	n := uint64(len(recent) - start)
	criteria := outcome.Criteria{MinHits: minQuietIntervals, MinZScore: minZScore}
	if criteria.Compare(outcome.Proportion{Hits: n, Trials: n}, usual).Verdict != outcome.Worse {
		return nil
	}
	return recent[start:]
}

// hasEnded reports whether the traffic in h had already collapsed at its end.
func (h trafficHistory) hasEnded(kind outcome.TrafficKind) bool {
	start := len(h)
	for start > 0 && h[start-1].Traffic[kind].Served == 0 {
		start--
	}
	return quietTail(h[:start], h[start:], kind, finalCollapseZScore) != nil
}

// collapse is a period in which the canary has served hardly any clients of one kind.
type collapse struct {
	kind            outcome.TrafficKind
	baseline, quiet trafficHistory

	sinceActivation           trafficHistory
	inFlight, inFlightAtStart int
	closedAddress             string           // a listen address that the version has removed, or ""
	otherNodes                []trafficHistory // the recent traffic of the nodes that run the previous version
}

// cause returns why the version is suspected of the collapse, or "" if the clients have simply stopped coming.
func (c *collapse) cause() string {
	usual := c.baseline.servedPerSecond(c.kind)
	othersBefore, othersNow := c.ratesOfOtherNodes()
	othersHadTraffic := othersBefore >= quietShare*usual
	switch {
	case c.failuresRose(c.kind):
		return "more clients were rejected or gave up"
	case c.failuresRose(outcome.Handshakes):
		return "more handshakes failed"
	case c.inFlight > c.inFlightAtStart:
		return "clients are still waiting"
	case othersHadTraffic && othersNow < quietShare*othersBefore:
		return ""
	case c.closedAddress != "":
		return "the version does not listen on " + c.closedAddress
	case othersNow >= quietShare*usual:
		return "other nodes still have traffic"
	case c.inFlight > 0 && c.inFlight == c.inFlightAtStart: // a fixed number of clients, each of which waits for its response
		return "clients are still waiting"
	}
	return ""
}

// ratesOfOtherNodes returns how many clients per second the other nodes served before and during the collapse.
func (c *collapse) ratesOfOtherNodes() (before, during float64) {
	_, length := c.quiet.sum(c.kind)
	for _, h := range c.otherNodes {
		earlier, _ := h.split(length)
		_, earlier = earlier.split(baselinePeriod)
		_, last := h.split(length - time.Second) // the intervals of the nodes are not aligned
		before += earlier.sinceFirstClient(c.kind).servedPerSecond(c.kind)
		during += last.servedPerSecond(c.kind)
	}
	return before, during
}

// minFailuresInCollapse is low, because clients that fail may back off or give up.
const minFailuresInCollapse = 3

// failuresRose reports whether failures are more than twice as frequent as before. Malformed requests come from scanners at
// any time, so they say nothing about the version.
func (c *collapse) failuresRose(kind outcome.TrafficKind) bool {
	before, lengthBefore := c.baseline.sum(kind)
	now, length := c.sinceActivation.sum(kind)
	before = before.WithoutMalformed()
	now = now.WithoutMalformed()
	failed := now.Errors + now.Rejected
	return failed >= minFailuresInCollapse && perSecond(failed, length) > 2*perSecond(before.Errors+before.Rejected, lengthBefore)
}
