package health

import "time"

// The nodes that report a peer down may be the ones at fault. Each other node therefore checks such a peer itself, and keeps its sessions
// on it if that passes.

// crossCheckGrace is how long a peer stays in use while this node waits for the result of its own probe. It adds to the time
// until a hanging peer is avoided.
const crossCheckGrace = 50 * time.Millisecond

// maxCrossCheckProbesPerSec limits the extra probes that a node sends when other nodes' reports contradict its own
// observations.
const maxCrossCheckProbesPerSec = 50

// crossCheckProbeLimiter is a token bucket for the extra probes that double-check other nodes' health reports. Its rate and
// burst are both maxCrossCheckProbesPerSec.
type crossCheckProbeLimiter struct {
	tokensSpent float64
	updatedAt   time.Time
}

// allow takes a token and reports whether one was available.
func (b *crossCheckProbeLimiter) allow(now time.Time) bool {
	b.tokensSpent = max(0, b.tokensSpent-maxCrossCheckProbesPerSec*now.Sub(b.updatedAt).Seconds())
	b.updatedAt = now
	if b.tokensSpent > maxCrossCheckProbesPerSec-1 {
		return false
	}
	b.tokensSpent++
	return true
}

// startCrossCheckProbe probes a peer immediately because other nodes' reports contradict what this node observes. It
// returns false if no other node checks the peer or the rate limit is exceeded. c.mu must be held.
func (c *Checker) startCrossCheckProbe(s *checkedPeer, now time.Time) bool {
	if !c.isCheckedBySeveralNodes(s) || !c.crossCheckLimiter.allow(now) {
		return false
	}
	s.becomeTemporaryProber()
	c.probeNow(s, now, false)
	return true
}

// becomeTemporaryProber makes this node check a peer temporarily, if it does not already.
func (s *checkedPeer) becomeTemporaryProber() {
	if s.isProbing() {
		return
	}
	s.isTemporaryProber = true
	for _, t := range s.probeTasks {
		t.statusTracker = checkStatusTracker{status: StatusUp}
	}
}

// disagreesWithCluster reports whether this node has a result for the peer that contradicts the cluster's status.
func (s *checkedPeer) disagreesWithCluster() bool {
	return s.localStatus != StatusUnknown && (s.localStatus == StatusDown) != (s.clusterStatus == StatusDown)
}

// crossCheckFailure checks a peer that the cluster has just marked down. before is its previous status. c.mu must be held.
func (c *Checker) crossCheckFailure(s *checkedPeer, before CheckStatus, now time.Time) {
	if c.peersDownInCluster == nil {
		c.peersDownInCluster = map[*checkedPeer]struct{}{}
	}
	c.peersDownInCluster[s] = struct{}{}
	if s.localStatus == StatusDown || !c.startCrossCheckProbe(s, now) || before != StatusUp {
		return
	}
	start := now
	for _, t := range s.probeTasks {
		if !t.isRunning && t.dueAt.After(start) { // it waits for minFastProbeInterval
			start = t.dueAt
		}
	}
	s.graceEnd = start.Add(crossCheckGrace)
	c.sweepCrossChecksBy(s.graceEnd)
	c.wakeLoop()
}

func (c *Checker) sweepCrossChecksBy(at time.Time) {
	if at.Before(c.nextCrossCheckSweep) {
		c.nextCrossCheckSweep = at
	}
}

// sweepCrossChecks ends the grace of peers whose probe has stalled, and starts the cross-checks that are due. It returns the time until it
// must run again. c.mu must be held.
func (c *Checker) sweepCrossChecks(now time.Time) time.Duration {
	if len(c.peersDownInCluster) == 0 {
		return forever
	}
	if wait := c.nextCrossCheckSweep.Sub(now); wait > 0 {
		return wait
	}
	c.nextCrossCheckSweep = now.Add(reportSweepInterval)
	var changes healthUpdates
	for s := range c.peersDownInCluster {
		switch {
		case now.Before(s.graceEnd):
			c.sweepCrossChecksBy(s.graceEnd)
		case !s.graceEnd.IsZero():
			s.graceEnd = time.Time{}
			c.reevaluateHealth(s, &changes)
		case c.isCrossCheckDue(s, now):
			c.startCrossCheckProbe(s, now)
		}
	}
	changes.apply()
	return c.nextCrossCheckSweep.Sub(now)
}

// isCrossCheckDue reports whether this node should probe a peer that is down: the rate limit prevented the first probe, or another node
// reaches the peer.
func (c *Checker) isCrossCheckDue(s *checkedPeer, now time.Time) bool {
	switch {
	case s.isProbing():
		return false
	case !s.confirmedDownLocally:
		return true
	case s.damping.isHeldDown(now) || now.Sub(s.lastFailedAt) < s.reportTTL():
		return false
	}
	return c.receivedReports.hasUpReport(s.id, now, s.reportTTL())
}
