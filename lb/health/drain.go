package health

import (
	"slices"
	"time"
)

// A peer announces its shutdown with a response that satisfies the drain block of a check. That response passes the check. It counts at
// once and from any one node, because unlike a failure it cannot be an accident of that node's network.

// drains reports whether the sender's checks find that the peer asks for no new clients.
func (r *PeerReport) drains() bool { return r.Status == StatusUp && r.Reason == ReasonDraining }

// hasDrainChecks reports whether a response can drain the upstream's peers.
func (g *checkedUpstream) hasDrainChecks() bool {
	return slices.ContainsFunc(g.checks, func(check *Check) bool { return check.DrainName != "" })
}

// drainsLocally reports whether this node's checks find that the peer asks for no new clients.
func (s *checkedPeer) drainsLocally() bool {
	return slices.ContainsFunc(s.probeTasks, func(t *probeTask) bool { return t.drains })
}

// inheritDrain makes a task that has had no response yet assume what is known of its peer.
func (t *probeTask) inheritDrain() {
	t.drains = t.peer.isDraining && t.peer.isProbing() && t.check.DrainName != ""
}

// isDraining returns the new value of s.isDraining. It stays the same while no node's checks pass.
func (c *Checker) isDraining(s *checkedPeer, now time.Time) bool {
	if !s.checkedUpstream.hasDrainChecks() {
		return false
	}
	if s.drainsLocally() {
		return true
	}
	isKnown := s.localStatus == StatusUp
	if !s.checkedUpstream.hasNodeLocalChecks() {
		for _, idx := range s.probers.nodeIndexes[:s.probers.n] {
			r := c.receivedReports.lookup(s.id, c.nodes.ids[idx], now, s.reportTTL())
			if r != nil && r.drains() {
				return true
			}
			isKnown = isKnown || (r != nil && r.Status == StatusUp)
		}
	}
	return s.isDraining && !isKnown
}
