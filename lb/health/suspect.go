package health

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

const (
	// maxPendingSuspects limits the queue of request failure notifications.
	maxPendingSuspects = 1024
	// minSuspectInterval is the minimum time before a node reports a peer as suspect after it or another node did so.
	minSuspectInterval = time.Second
	// suspectTTL is how long a suspect report lasts if its sender does not check the peer.
	suspectTTL = 10 * time.Second
	// sweepInterval is the time between scans for silent nodes.
	sweepInterval = time.Second
)

// Suspect reports a failed request to a peer. In a cluster, all its probers probe it immediately, and so does this
// node, which may be the only one that cannot reach it. A peer disabled by max_fails is probed immediately in any case.
func (c *Checker) Suspect(id upstream.PeerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.findPeer(id)
	if s == nil || s.health == upstream.HealthUnhealthy {
		return
	}
	now := time.Now()
	if s.isDisabled() {
		c.recheck(s, now)
	}
	if !c.isShared(s) {
		return
	}
	if now.Sub(s.suspectAt) >= minSuspectInterval {
		s.suspectAt = now
		c.publish(s, StatusSuspect, Result{Reason: ReasonPassive})
		if !s.isProbing() && !c.verify(s, now) {
			c.suspected = append(c.suspected, s)
		}
	}
	c.probeNow(s, now, false)
}

// handleReport probes a peer immediately if this node checks it and another node's report disagrees with the local
// result.
func (c *Checker) handleReport(s *checkedPeer, r *Report, now time.Time) {
	switch {
	case (r.Status == StatusSuspect || r.Status == StatusDown) && s.local != StatusDown:
		s.suspectAt = now
		c.probeNow(s, now, true)
	case r.Status == StatusUp && s.local == StatusDown:
		c.probeNow(s, now, false)
	}
}

// probeNow probes a peer immediately if this node checks it. reportRequested means that another node awaits the result.
// c.mu must be held.
func (c *Checker) probeNow(s *checkedPeer, now time.Time, reportRequested bool) {
	if !s.isProbing() {
		return
	}
	for _, t := range s.targets {
		t.urgent = true
		t.reportRequested = t.reportRequested || reportRequested
		if t.busy { // the running probe may predate the failure
			t.repeat = true
			continue
		}
		at := now
		if soonest := t.startedAt.Add(minFastInterval); soonest.After(at) {
			at = soonest
		}
		if t.index < 0 || at.Before(t.due) {
			c.unschedule(t)
			c.schedule(t, at)
		}
	}
}

// verify starts an immediate probe of a peer on which the other nodes disagree with this node's observations. It
// returns false if checks are not shared or the rate limit is exceeded. c.mu must be held.
func (c *Checker) verify(s *checkedPeer, now time.Time) bool {
	if !c.isShared(s) || !c.budget.allow(now) {
		return false
	}
	s.startExtraChecks()
	c.probeNow(s, now, false)
	return true
}

// startExtraChecks makes this node check a peer temporarily, if it does not already.
func (s *checkedPeer) startExtraChecks() {
	if s.isProbing() {
		return
	}
	s.extra = true
	for _, t := range s.targets {
		t.tally = tally{status: StatusUp}
	}
}

// sweep expires suspect reports and the reports of silent nodes. It returns the time until the next sweep. c.mu must be
// held.
func (c *Checker) sweep(now time.Time) time.Duration {
	if c.nodes.isStandalone() {
		return forever
	}
	if wait := c.sweepAt.Sub(now); wait > 0 {
		return wait
	}
	c.sweepAt = now.Add(sweepInterval)
	c.suspected = slices.DeleteFunc(c.suspected, func(s *checkedPeer) bool {
		if s.isProbing() || s.report.Status != StatusSuspect {
			return true
		}
		if now.Sub(s.report.Since) < suspectTTL {
			return false
		}
		c.retract(s)
		return true
	})
	c.liftDampingIfShort()
	stale := slices.ContainsFunc(c.nodes.ids[1:], func(id string) bool {
		w := c.received.nodes[id]
		return w != nil && now.Sub(w.lastSeen) > minReportTTL
	})
	if stale || c.hadStaleNode {
		c.updateAllPeers(func(*checkedPeer) {})
	}
	c.hadStaleNode = stale || now.Before(c.settleDeadline)
	return sweepInterval
}
