package vip

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/readiness"
)

// The agent reports the failures that it sees to package readiness, which decides when addresses may move back. The node publishes only
// that it waits, so that all nodes compute the same assignment.

const (
	// maxUnheldTime is how long a waiting node leaves an address without a holder to the others. They may be unable to acquire it.
	maxUnheldTime = 2 * time.Second
	// A crash is reported for crashReportTime if it brings the number of failures to crashLoopFailures.
	crashLoopFailures = 3
	crashReportTime   = 30 * time.Second
	// cutOffReviewTime is how long after it has been cut off a node is the last choice, and looks for addresses that others have taken.
	cutOffReviewTime = 5 * time.Second
	// saveFaultInterval limits the writes of FlapHistory.LastFaultAt during a fault.
	saveFaultInterval = time.Minute
)

// FlapHistory is the content of Options.FlapFile.
type FlapHistory struct {
	Failures    int       `json:"failures,omitempty"`
	LastFaultAt time.Time `json:"last_fault_at,omitzero"`
	Running     bool      `json:"running,omitempty"` // a process that finds this set follows a crash
	Faulty      bool      `json:"faulty,omitempty"`  // the last fault has not ended
	// KnownGateways lists the virtual IPs whose gateway has ever answered, and KnownRoutes those that have had a route; see clientLink.
	KnownGateways []netip.Addr `json:"known_gateways,omitempty"`
	KnownRoutes   []netip.Addr `json:"known_routes,omitempty"`
}

// loadHistory reads Options.FlapFile, and counts a crash of the previous process unless that took part in an upgrade.
func (a *Agent) loadHistory() {
	if a.opts.FlapFile == nil {
		return
	}
	saved, _ := a.opts.FlapFile.Load() // without its history, the node only waits less
	for _, ip := range a.addresses {
		ip.link.gatewayKnown = ip.link.gatewayKnown || slices.Contains(saved.KnownGateways, ip.Addr())
		ip.link.routeKnown = slices.Contains(saved.KnownRoutes, ip.Addr())
	}
	if saved.Running && a.opts.Inherited == nil {
		a.crashedAt = time.Now()
	}
	a.opts.Readiness.Restore(func(h *readiness.History) {
		if saved.LastFaultAt.After(h.LastFaultAt) {
			h.Failures = max(saved.Failures, 0)
			h.LastFaultAt = earliest(saved.LastFaultAt, time.Now())
			if saved.Faulty && time.Since(saved.LastFaultAt) < 2*saveFaultInterval {
				h.ResumedAt = time.Now()
			}
		}
		if !a.crashedAt.IsZero() {
			h.CountFailure(a.crashedAt)
		}
	})
}

// saveHistory writes Options.FlapFile in the background, if its content has changed.
func (a *Agent) saveHistory(isRunning bool) {
	if a.opts.FlapFile == nil {
		return
	}
	h := a.opts.Readiness.History()
	saved := FlapHistory{Failures: h.Failures, LastFaultAt: h.LastFaultAt, Running: isRunning, Faulty: h.IsFaulty}
	if h.IsFaulty && isRunning {
		saved.LastFaultAt = h.LastFaultAt.Truncate(saveFaultInterval)
	}
	for _, ip := range a.addresses {
		if ip.link.gatewayKnown {
			saved.KnownGateways = append(saved.KnownGateways, ip.Addr())
		}
		if ip.link.routeKnown {
			saved.KnownRoutes = append(saved.KnownRoutes, ip.Addr())
		}
	}
	a.opts.FlapFile.Set(saved)
}

// crashLoopProblem describes a recent crash that has followed other failures, or returns "".
func (a *Agent) crashLoopProblem() string {
	if time.Since(a.crashedAt) > crashReportTime {
		return ""
	}
	if failures := a.opts.Readiness.History().Failures; failures >= crashLoopFailures {
		return fmt.Sprintf("weir has crashed, and the node has failed %d times recently", failures)
	}
	return ""
}

// releaseAfterRepeatedCrash releases the addresses that a crashed process has left on the machine, unless that was the node's first failure.
// A node that restarts within their leases would otherwise keep them through any number of crashes.
func (a *Agent) releaseAfterRepeatedCrash() {
	left := a.selectVIPs(func(ip *address) bool { return ip.state.Left })
	if left == 0 || a.crashedAt.IsZero() || a.opts.Readiness.History().Failures < 2 {
		return
	}
	a.opts.Log("warn", "this node has crashed after an earlier failure, so it leaves its virtual IPs to the other nodes")
	a.syncHeldVIPs(left, InMajority) // only an address that is held can be released
	a.syncHeldVIPs(0, InMajority)
}

// isCutOff reports whether this node has lost its majority, or has stalled. Every process starts without one.
func (a *Agent) isCutOff(view *ClusterView) bool {
	if a.opts.GaveUpTraffic != nil && a.opts.GaveUpTraffic() {
		return true
	}
	return a.majority.wasSettled && (view.Connectivity.maybePartitioned() || a.majority.hasStalled())
}

// cutOff describes the last time that this node was cut off. That is a failure only if traffic has had to leave it, which it cannot
// know before it sees the other nodes again: they may have crashed instead.
type cutOff struct {
	lasts          bool
	beganAt, until time.Time
	held           VIPIndexSet // at the last update
	lost           VIPIndexSet // what the node has lost since beganAt, or would have if it had not been waiting
}

func (c *cutOff) isRecent() bool { return time.Since(c.until) < cutOffReviewTime }

// updateCutOff reports, once, that another node has taken an address because this one was cut off.
func (a *Agent) updateCutOff(view *ClusterView) (hasLostTraffic bool) {
	c := &a.cutOff
	decision := a.opts.Readiness.Decision()
	held := a.selectVIPs((*address).isHeld)
	released := c.held &^ held
	wasCutOff := c.lasts
	c.held = held
	c.lasts = a.isCutOff(view)
	if c.lasts && !c.isRecent() && !wasCutOff {
		c.beganAt = time.Now()
		c.lost = 0
	}
	if c.lasts && !decision.ReturnsAt.IsZero() {
		c.lost = a.selectVIPs(anyAddress)
	}
	if c.lasts || wasCutOff {
		c.until = time.Now()
	} else { // a release that the assignment has asked for is a planned move
		released &= a.selectVIPs(func(ip *address) bool { return ip.cloud != nil || a.assignedVIPs.Has(ip.index) })
	}
	c.lost = (c.lost | released) &^ held
	if !c.isRecent() || decision.State == readiness.Draining {
		c.lost = 0
	}
	hasLostTraffic = !c.lasts && c.lost&a.selectVIPs(func(ip *address) bool { return ip.isHeldByOther(view, a.opts.SelfID) }) != 0
	if hasLostTraffic {
		c.lost = 0
	}
	return hasLostTraffic
}

func (ip *address) isHeldByOther(view *ClusterView, selfID string) bool {
	return ip.isClaimedByOther(view, selfID, func(c placement.Claim) bool { return c.Held })
}

// reportFacts passes what the agent has observed to the owner of the node's readiness.
func (a *Agent) reportFacts(view *ClusterView) {
	facts := a.reported
	facts.LinkProblem = a.clientLinkProblem()
	facts.IsCutOff = a.updateCutOff(view)
	if facts.IsCutOff && a.opts.Readiness.History().LastFaultAt.After(a.cutOff.beganAt.Add(-vipLeaseDuration)) {
		facts.RepairedAt = time.Now() // the same failure has been counted already, as that of a link for example
	}
	facts.RivalYields = slices.ContainsFunc(a.addresses, func(ip *address) bool { return ip.state.RivalYields })
	for _, ip := range a.addresses {
		isUsable := ip.state.Able && !ip.link.isWorse
		ip.isProven = ip.isProven || isUsable
		switch {
		case ip.isProven && !isUsable && !ip.hasFailed:
			facts.FailedAt = time.Now()
		case isUsable && ip.hasFailed:
			facts.RepairedAt = time.Now()
		}
		ip.hasFailed = ip.isProven && !isUsable
	}
	a.reported = facts
	a.opts.Readiness.Update(func(f *readiness.Facts) { f.Addresses = facts })
}

// updateWaits records which addresses must not move to this node yet.
func (a *Agent) updateWaits(view *ClusterView) {
	isPartitioned := view.Connectivity.maybePartitioned()
	if isPartitioned && slices.ContainsFunc(a.addresses, func(ip *address) bool { return ip.state.isPresent() }) {
		return // new claims would make a holder that can only send count as alive again, and delay the failover
	}
	hasOtherSites := a.opts.HasOtherSites != nil && a.opts.HasOtherSites()
	isLastChoice := a.opts.Readiness.Decision().IsLastChoice || a.cutOff.isRecent()
	for _, ip := range a.addresses {
		servesOtherSites := hasOtherSites && ip.Prefer != a.opts.NodeName
		hasHolder := ip.isHeld() || ip.isHeldByOther(view, a.opts.SelfID)
		isUnheld := !hasHolder && !isPartitioned && ip.cloud == nil // a hook takes long, and its failure is published
		isAbandoned := ip.unheld.Update(isUnheld) >= maxUnheldTime
		isLinkFailing := ip.link.failing.Holds() && ip.link.isExpectedToWork(ip.state.Link)
		ip.waits = (isLastChoice || servesOtherSites || isLinkFailing) && !isAbandoned
		a.updateSubstitute(ip, view, servesOtherSites)
	}
}
