package readiness

import (
	"cmp"
	"time"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/placement"
)

// State says whether a node takes traffic, and if not, why.
type State int

// The values of State.
const (
	Starting State = iota
	Ready
	Rejected
	Draining
	OutOfSync
	NoClientLink
	CannotAccept
	MissesUpstream
	Flapping // the node has recovered, but has failed repeatedly
	Witness
	FailsLocalCheck
)

// Decision is the result of Decide.
type Decision struct {
	State   State
	Reason  string            // why the node is not ready, as a phrase that follows its name
	Problem string            // its most serious fault in the same form, also if it is ready
	Faults  capability.Faults // to publish in gossip
	// Withdrawn means that the node leaves its traffic to better ones. Unlike State, it is independent of a drain.
	Withdrawn bool
	// IsLastChoice means that an address moves to the node only if no other can take it.
	IsLastChoice bool
	ReturnsAt    time.Time // when traffic returns to a node that has recovered, or zero
	Loss         Loss
}

// IsReady reports whether the node takes traffic.
func (d Decision) IsReady() bool { return d.State == Ready }

// Decide takes no lock, reads no clock and logs nothing.
func Decide(f Facts, past History, now time.Time) (Decision, History) {
	if f.Cluster.IsWitness { // it has no traffic to give up, so nothing is a fault
		var d Decision
		d.State, d.Reason = stateOf(&f, &d)
		return d, past
	}
	self := f.Cluster.Self
	var cause string
	self.Faults, cause = f.ownFaults()

	h := past
	h.recordFault(f.Addresses.FailedAt)
	h.extendFault(f.Addresses.RepairedAt)
	if isRejoining := past.Withdrawn && (!f.PortsListen || now.Before(f.RejoinsUntil)); !isRejoining {
		h.revise(&f, self, now)
	}
	if self.Faults&capability.CannotAccept != 0 {
		h.ClientsLeftAt = now
	}
	h.HasListened = f.PortsListen && !f.LocalCheck.IsAwaited

	d := Decision{Faults: self.Faults | h.WithdrawnFor, Withdrawn: h.Withdrawn, Loss: f.Service.Loss}
	if !self.Capabilities.Has(capability.Current) { // it has not recovered yet
		d.Faults &^= capability.Flapping
	}
	d.Problem = cmp.Or(d.Faults.Reason(), self.Capabilities.Lacks(capability.Current))
	if cause != "" {
		d.Problem += " (" + cause + ")"
	}
	d.State, d.Reason = stateOf(&f, &d)
	if !h.IsFaulty && now.Before(h.returnsAt()) {
		d.ReturnsAt = h.returnsAt()
	}
	isRecovering := h.IsFaulty || !d.ReturnsAt.IsZero()
	mayServeWorse := self.MissesUpstream() || f.Service.IsInDoubt || f.Service.IsUntested
	standsBack := now.Before(f.StandsBackUntil) || self.FailsLocalCheck() || f.Cluster.HolderIsInOtherEpoch
	d.IsLastChoice = isRecovering || mayServeWorse || standsBack
	if self.ServesNobody() {
		d.Loss = Loss{IsKnown: true, Percent: 100, Yields: true}
	}
	return d, h
}

// stateOf returns the first state that applies.
func stateOf(f *Facts, d *Decision) (State, string) {
	switch {
	case f.Drained || f.Stopping:
		return Draining, "is draining"
	case f.Cluster.Rejected:
		return Rejected, "is rejected by the cluster"
	case !f.PortsListen || f.Cluster.LacksRoutes || f.LocalCheck.IsAwaited:
		return Starting, "is starting"
	case f.Cluster.IsWitness:
		return Witness, "is a witness"
	case !d.Withdrawn:
		return Ready, ""
	case d.Faults&capability.NoClientLink != 0:
		return NoClientLink, d.Problem
	case d.Faults&capability.CannotAccept != 0:
		return CannotAccept, d.Problem
	case d.Faults&capability.FailsLocalCheck != 0:
		return FailsLocalCheck, d.Problem
	case d.Faults&capability.MissesUpstream != 0:
		return MissesUpstream, d.Problem
	case d.Faults&capability.Flapping != 0:
		return Flapping, d.Problem
	}
	return OutOfSync, d.Problem
}

// revise decides whether the node is withdrawn, and counts its failures.
func (h *History) revise(f *Facts, self placement.Node, now time.Time) {
	c := comparison{facts: f, self: self, past: *h, now: now}
	isOutranked := c.isOutranked()
	switch {
	case !isOutranked:
		h.OutrankedSince = time.Time{}
	case h.OutrankedSince.IsZero():
		h.OutrankedSince = now
	}
	h.Withdrawn = isOutranked && f.PortsListen && c.isDue(now.Sub(h.OutrankedSince))
	hasLostTraffic := self.HasFault() && (h.Withdrawn || h.IsFaulty)
	h.setFaulty(hasLostTraffic || f.Addresses.IsCutOff, now)
	switch {
	case h.Withdrawn && self.Faults.Reason() != "":
		h.WithdrawnFor = self.Faults
		h.ClientsLeftAt = now
	case h.Withdrawn && h.keepsWaiting(now):
		h.WithdrawnFor = capability.Flapping
	default:
		h.WithdrawnFor = 0
	}
}

// comparison holds the inputs of the rules that compare this node with the others.
type comparison struct {
	facts *Facts
	self  placement.Node
	past  History
	now   time.Time
}

// isOutranked reports whether other nodes should have this one's traffic.
func (c *comparison) isOutranked() bool {
	isWaiting := c.self.Faults.Reason() == "" && c.past.keepsWaiting(c.now)
	if !c.self.HasFault() && !isWaiting {
		return false
	}
	if c.facts.Cluster.AwaitsAdmission { // it has found the cluster only after opening its ports, and may not be in gossip yet
		return true
	}
	others := c.candidates()
	// While its servers restart, no node reaches an upstream. That is no reason for a node that has missed it to return.
	staysOut := c.self.MissesUpstream()
	if c.facts.Service.IsMinor && c.wouldTakeMostNodesOut(others) {
		staysOut = false
		for i := range others {
			others[i].Gain = 0
		}
	}
	if c.past.Withdrawn && (staysOut || isWaiting) {
		return c.self.CanLeaveTrafficTo(others, placement.RankEqual)
	}
	return c.self.CanLeaveTrafficTo(others, placement.RankHigher)
}

func (c *comparison) candidates() (list []placement.Candidate) {
	for _, n := range c.facts.Cluster.Others {
		other := placement.Candidate{Node: n, Difference: c.facts.Service.Others[n.ID]}
		if c.past.Withdrawn && !n.MissesUpstream() { // any failure is a reason to keep traffic, but only a lasting one to take it back
			other.Cost = 0
		}
		list = append(list, other)
	}
	return list
}

// wouldTakeMostNodesOut reports whether missed upstreams would keep more than half of the nodes out of service. A node that is out has
// precedence, and then one with clients.
func (c *comparison) wouldTakeMostNodesOut(others []placement.Candidate) bool {
	out, in := 1, 0
	for _, other := range others {
		hasPrecedence := c.past.Withdrawn || (c.facts.Service.HasClients && other.IsIdle)
		switch {
		case !other.ServesClients() && !other.MissesUpstream():
		case !other.ServesClients():
			out++
		case (other.MissesUpstream() || other.SharesLoss) && !hasPrecedence:
			out++
		default:
			in++
		}
	}
	return out > in
}

// comparedFaults are reported only after a fault that all nodes share has been ruled out.
const comparedFaults = capability.MissesUpstream | capability.NoClientLink | capability.Outdated

// isDue reports whether a node that has been outranked for a while gives up its traffic now.
func (c *comparison) isDue(outrankedFor time.Duration) bool {
	switch {
	case !c.past.HasListened && !c.self.Capabilities.Has(capability.FollowsLog): // it starts with outdated state, and has no traffic yet
		return true
	case !c.past.HasListened && c.self.FailsLocalCheck():
		return true
	case c.past.Withdrawn && c.self.Faults.Reason() != "":
		return true
	case c.facts.Cluster.Isolated: // the other nodes may be dead, which takes gossip longer to conclude
		return false
	}
	return c.past.Withdrawn || c.self.Faults&comparedFaults != 0 || outrankedFor >= c.settleTime()
}

// settleTime returns how long the other nodes may take to report a fault that they share with this one.
func (c *comparison) settleTime() time.Duration {
	settle := c.facts.Cluster.SettleTime
	if c.self.FailsLocalCheck() && c.self.Faults&capability.CannotAccept == 0 {
		return max(settle, c.facts.LocalCheck.Period+settle/2)
	}
	return settle
}
