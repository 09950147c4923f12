package health

import (
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

// SetNodes sets the nodes that share the health checks. It is idempotent. A peer newly assigned to this node keeps the
// status that the cluster knows for it, and is first probed at its regular time.
func (c *Checker) SetNodes(n ClusterNodes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	next := newNodeList(n)
	if next.equal(&c.nodes) {
		return
	}
	c.nodes = next
	if !c.nodes.isStandalone() {
		c.newProberReportDeadline = now.Add(minReportTTL)
	}
	c.receivedReports.setAlive(n.AliveIDs, now)
	c.updateAllPeers(func(s *checkedPeer) { c.assignProbers(s) })
	c.wakeLoop() // wake the scheduler: with new cluster members it may have to start scanning for nodes that stopped sending health reports
}

// SetThinning makes the checker probe a peer that is up only once in factor intervals, or in each if factor is below 2. It is for many
// nodes that cannot share their checks yet, and together would flood the peers.
func (c *Checker) SetThinning(factor int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.thinning = factor
}

// isThinnedOut reports whether a probe that is due is skipped. c.mu must be held.
func (c *Checker) isThinnedOut(t *probeTask, now time.Time) bool {
	if c.thinning < 2 || t.useFastestInterval || t.otherNodeWantsReport {
		return false
	}
	isSteady := t.statusTracker.status == StatusUp && !t.statusTracker.isStatusChanging()
	return isSteady && now.Sub(t.startedAt)/time.Duration(c.thinning) < t.check.Interval
}

// ReceiveReports merges health reports from other nodes. They may be out of order or repeated: for each node and peer,
// the newest by PeerReport.Boot and Seq wins. The resulting health changes are applied together.
func (c *Checker) ReceiveReports(list []PeerReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	var changes healthUpdates
	for i := range list {
		r := &list[i]
		if r.Node == c.nodes.ids[0] || !c.receivedReports.merge(*r, now) {
			continue
		}
		if s := c.findPeer(r.Peer); s == nil {
			c.receivedReports.prune(r.Peer)
		} else if !s.checkedUpstream.hasNodeLocalChecks() {
			c.handleReport(s, r, now)
			c.reevaluateHealth(s, &changes)
		}
	}
	changes.apply()
}

// ExtendReportValidity records that the health reports received from the given nodes are still valid, so that they do not
// expire.
func (c *Checker) ExtendReportValidity(nodes []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, node := range nodes {
		c.receivedReports.reporter(node).lastSeen = now
	}
}

// findPeer returns the checked peer with the given ID, or nil.
func (c *Checker) findPeer(id upstream.PeerID) *checkedPeer {
	if g := c.upstreams[id.Upstream]; g != nil {
		return g.peers[id]
	}
	return nil
}

// updateAllPeers calls do for each checked peer and recomputes its health. c.mu must be held.
func (c *Checker) updateAllPeers(do func(*checkedPeer)) {
	var changes healthUpdates
	for _, g := range c.upstreams {
		for _, s := range g.peers {
			do(s)
			c.reevaluateHealth(s, &changes)
		}
	}
	changes.apply()
}

// reevaluateHealth recomputes a peer's health without a local probe. It logs any change and adds it to changes.
func (c *Checker) reevaluateHealth(s *checkedPeer, changes *healthUpdates) {
	if c.updateHealth(s) {
		changes.add(s)
		c.logHealthChangeFromReports(s)
	}
}

// isProbing reports whether this node currently checks the peer.
func (s *checkedPeer) isProbing() bool { return s.isAssignedProber || s.isTemporaryProber }

// assignProbers recomputes which nodes probe a peer, starts or stops probing on this node, and reports whether it did
// either. c.mu must be held.
func (c *Checker) assignProbers(s *checkedPeer) bool {
	s.probers = c.nodes.probers(s.idHash)
	assigned := s.checkedUpstream.hasNodeLocalChecks() || s.probers.indexOfLocalNode() >= 0
	if assigned == s.isAssignedProber {
		return false
	}
	s.isAssignedProber = assigned
	if !assigned {
		s.isTemporaryProber = s.disagreesWithCluster()
		if !s.isTemporaryProber {
			c.stopProbing(s)
		}
		return true
	}
	now := time.Now()
	known := s.clusterStatus
	if known == StatusUnknown { // This node has no status for the peer yet, so derive one from other nodes' health reports.
		e := c.collectHealthInputs(s, now)
		known = e.ClusterStatus()
	}
	for _, t := range s.probeTasks {
		if !s.isTemporaryProber && t.statusTracker.status == StatusUnknown {
			t.statusTracker.status = known
			t.inheritDrain()
		}
		switch {
		case t.isRunning || t.heapIndex >= 0: // the task's probe is already running or queued
		case known == StatusUnknown:
			c.scheduleProbe(t, c.firstProbeTime())
		default:
			c.scheduleProbe(t, t.nextClusterAlignedTime(now))
		}
	}
	s.isTemporaryProber = false
	s.setLocalStatus(combinedStatus(s.probeTasks))
	return true
}

// stopProbing stops this node's checks of a peer. c.mu must be held.
func (c *Checker) stopProbing(s *checkedPeer) {
	s.isTemporaryProber = false
	for _, t := range s.probeTasks {
		t.statusTracker = checkStatusTracker{}
		t.drains = false
		t.useFastestInterval = false
		t.rerunWhenProbeEnds = false
		t.otherNodeWantsReport = false
		c.suspendTask(t)
	}
	s.setLocalStatus(StatusUnknown)
	c.retractReport(s)
}

// suspendTask unschedules t and, unless a probe is running, closes its connection. c.mu must be held.
func (c *Checker) suspendTask(t *probeTask) {
	c.unscheduleProbe(t)
	if !t.isRunning && t.endpoint != nil {
		t.endpoint.close()
		t.endpoint = nil
	}
}

// reportTTL returns how long another node's health report on this peer stays valid after that node was last seen.
func (s *checkedPeer) reportTTL() time.Duration {
	ttl := minReportTTL
	for _, t := range s.probeTasks {
		ttl = max(ttl, 3*t.check.Interval)
	}
	return ttl
}

// collectHealthInputs collects the inputs for a peer's health status.
func (c *Checker) collectHealthInputs(s *checkedPeer, now time.Time) HealthInputs {
	e := HealthInputs{
		PreviousClusterStatus:    s.clusterStatus,
		LocalStatus:              s.localStatus,
		IsProber:                 s.isAssignedProber,
		Mandatory:                s.checkedUpstream.isMandatory(),
		PassesLocallyDespiteDown: s.localPassOverridesClusterDown(now),
	}
	if s.checkedUpstream.hasNodeLocalChecks() {
		return e
	}
	e.AwaitingNewProberReports = now.Before(c.newProberReportDeadline)
	e.HeldDown = c.isCheckedBySeveralNodes(s) && s.damping.isHeldDown(now)
	ttl := s.reportTTL()
	for _, idx := range s.probers.nodeIndexes[:s.probers.n] {
		if idx == 0 {
			continue
		}
		if h := c.receivedReports.lookup(s.id, c.nodes.ids[idx], now, ttl); h != nil {
			e.RemoteVotes[e.NumRemoteVotes] = h.Status
		}
		e.NumRemoteVotes++
	}
	return e
}

// localPassOverridesClusterDown reports whether this node may use a peer that the cluster has marked down, because its own
// checks have passed since then. If this node also saw the peer down, they must have passed for a full interval, and
// flap damping must not be holding it down.
func (s *checkedPeer) localPassOverridesClusterDown(now time.Time) bool {
	if s.localStatus != StatusUp || s.clusterStatus != StatusDown || s.lastPassedAt.Before(s.clusterStatusSince) {
		return false
	}
	if !s.confirmedDownLocally {
		return true
	}
	if s.damping.isHeldDown(now) {
		return false
	}
	for _, t := range s.probeTasks {
		if now.Sub(s.localStatusSince) < t.check.Interval {
			return false
		}
	}
	return true
}

func (c *Checker) unhealthyReasonOf(s *checkedPeer, now time.Time, v upstream.HealthStatus) FailureReason {
	if v != upstream.HealthUnhealthy {
		return ReasonNone
	}
	if s.localStatus == StatusDown && s.lastSentReport.Status == StatusDown {
		return s.lastSentReport.Reason
	}
	for _, idx := range s.probers.nodeIndexes[:s.probers.n] {
		if h := c.receivedReports.lookup(s.id, c.nodes.ids[idx], now, s.reportTTL()); h != nil && h.Status == StatusDown {
			return h.Reason
		}
	}
	return s.unhealthyReason
}
