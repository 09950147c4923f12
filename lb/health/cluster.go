package health

import (
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

// maxVerifyRate limits a node's verification probes per second.
const maxVerifyRate = 50

// rateLimiter is a token bucket for verification probes. Its rate and burst are both maxVerifyRate.
type rateLimiter struct {
	spent float64
	at    time.Time
}

// allow takes a token and reports whether one was available.
func (b *rateLimiter) allow(now time.Time) bool {
	b.spent = max(0, b.spent-maxVerifyRate*now.Sub(b.at).Seconds())
	b.at = now
	if b.spent > maxVerifyRate-1 {
		return false
	}
	b.spent++
	return true
}

// SetNodes sets the nodes that share the health checks. It is idempotent. Peers newly assigned to this node start from
// their known status and are probed at their next slot.
func (c *Checker) SetNodes(n Nodes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, next := time.Now(), newNodeList(n)
	if next.equal(&c.nodes) {
		return
	}
	c.nodes = next
	if !c.nodes.isStandalone() {
		c.settleDeadline = now.Add(minReportTTL)
	}
	c.received.setAlive(n.Alive, now)
	c.updateAllPeers(func(s *checkedPeer) { c.assign(s) })
	c.wakeLoop() // the loop may need to scan for silent nodes
}

// ReceiveReports merges reports from other nodes. They may be out of order or repeated: the newest per node and peer,
// by Boot and Seq, wins. The resulting health changes are applied together.
func (c *Checker) ReceiveReports(list []Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	var changes healthUpdates
	for i := range list {
		r := &list[i]
		if r.Node == c.nodes.ids[0] || !c.received.merge(*r, now) {
			continue
		}
		if s := c.findPeer(r.Peer); s == nil {
			c.received.prune(r.Peer)
		} else if !s.group.isLocal() {
			c.handleReport(s, r, now)
			c.reevaluate(s, &changes)
		}
	}
	changes.apply()
}

// RenewReports records that the existing reports of the given nodes are still valid.
func (c *Checker) RenewReports(nodes []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, node := range nodes {
		c.received.reporter(node).lastSeen = now
	}
}

// findPeer returns the checked peer with the given ID, or nil.
func (c *Checker) findPeer(id upstream.PeerID) *checkedPeer {
	if g := c.groups[id.Upstream]; g != nil {
		return g.peers[id]
	}
	return nil
}

// updateAllPeers calls do for each checked peer and recomputes its health. c.mu must be held.
func (c *Checker) updateAllPeers(do func(*checkedPeer)) {
	var changes healthUpdates
	for _, g := range c.groups {
		for _, s := range g.peers {
			do(s)
			c.reevaluate(s, &changes)
		}
	}
	changes.apply()
}

// reevaluate recomputes a peer's health without a local probe. It logs any change and adds it to changes.
func (c *Checker) reevaluate(s *checkedPeer, changes *healthUpdates) {
	if c.updateHealth(s) {
		changes.add(s)
		c.logClusterChange(s)
	}
}

// isProbing reports whether this node currently checks the peer.
func (s *checkedPeer) isProbing() bool { return s.assigned || s.extra }

// assign recomputes a peer's probers, starts or stops probing on this node, and reports whether it did either. c.mu
// must be held.
func (c *Checker) assign(s *checkedPeer) bool {
	s.probers = c.nodes.probers(s.key)
	assigned := s.group.isLocal() || s.probers.rank() >= 0
	if assigned == s.assigned {
		return false
	}
	if s.assigned = assigned; !assigned {
		c.stopProbing(s)
		return true
	}
	now := time.Now()
	known := s.cluster
	if known == StatusUnknown { // new to this node, but others may have reported on it
		e := c.evidence(s, now)
		known = e.ClusterStatus()
	}
	for _, t := range s.targets {
		if !s.extra && t.tally.status == StatusUnknown {
			t.tally.status = known
		}
		switch {
		case t.busy || t.index >= 0: // already running or scheduled
		case known == StatusUnknown:
			c.schedule(t, c.firstProbeTime())
		default:
			c.schedule(t, t.nextAlignedTime(now))
		}
	}
	s.extra = false
	s.setLocal(statusOf(s.targets))
	return true
}

// stopProbing stops this node's checks of a peer. c.mu must be held.
func (c *Checker) stopProbing(s *checkedPeer) {
	s.extra = false
	for _, t := range s.targets {
		t.tally, t.urgent, t.repeat, t.reportRequested = tally{}, false, false, false
		c.idleTask(t)
	}
	s.setLocal(StatusUnknown)
	c.retract(s)
}

// idleTask unschedules t and, unless a probe is running, closes its connection. c.mu must be held.
func (c *Checker) idleTask(t *probeTask) {
	c.unschedule(t)
	if !t.busy && t.endpoint != nil {
		t.endpoint.close()
		t.endpoint = nil
	}
}

// reportTTL returns how long reports on the peer stay valid after their sender was last seen.
func (s *checkedPeer) reportTTL() time.Duration {
	ttl := minReportTTL
	for _, t := range s.targets {
		ttl = max(ttl, 3*t.check.Interval)
	}
	return ttl
}

// evidence collects the inputs for a peer's health status.
func (c *Checker) evidence(s *checkedPeer, now time.Time) Evidence {
	e := Evidence{Previous: s.cluster, Local: s.local, IsProber: s.assigned, Mandatory: s.group.isMandatory(), LocalOverride: s.overridesCluster(now)}
	if s.group.isLocal() {
		return e
	}
	e.Settling, e.HeldDown = now.Before(c.settleDeadline), c.isShared(s) && s.damping.isHeldDown(now)
	ttl := s.reportTTL()
	for _, idx := range s.probers.indexes[:s.probers.n] {
		if idx == 0 {
			continue
		}
		if h := c.received.lookup(s.id, c.nodes.ids[idx], now, ttl); h != nil {
			e.Votes[e.NumVotes] = h.Status
		}
		e.NumVotes++
	}
	return e
}

// overridesCluster reports whether local checks override the cluster's down status. They must have passed since the
// peer was marked down. If this node also saw it down, they must have passed for a full interval, and the peer must not
// be held down.
func (s *checkedPeer) overridesCluster(now time.Time) bool {
	if s.local != StatusUp || s.cluster != StatusDown || !s.passedAt.After(s.clusterSince) {
		return false
	}
	if !s.confirmedDown {
		return true
	}
	if s.damping.isHeldDown(now) {
		return false
	}
	for _, t := range s.targets {
		if now.Sub(s.localSince) < t.check.Interval {
			return false
		}
	}
	return true
}

// reasonOf returns the reason for the peer's health status v.
func (c *Checker) reasonOf(s *checkedPeer, now time.Time, v upstream.HealthStatus) Reason {
	if v != upstream.HealthUnhealthy {
		return ReasonNone
	}
	if s.local == StatusDown && s.report.Status == StatusDown {
		return s.report.Reason
	}
	for _, idx := range s.probers.indexes[:s.probers.n] {
		if h := c.received.lookup(s.id, c.nodes.ids[idx], now, s.reportTTL()); h != nil && h.Status == StatusDown {
			return h.Reason
		}
	}
	return s.reason
}
