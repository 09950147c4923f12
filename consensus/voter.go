package consensus

import (
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// maxVoters is the maximum number of voters. Further nodes are non-voters.
const maxVoters = 5

// Delays before the Raft leader promotes a live node, or replaces or removes a dead one.
const (
	minUptimeForPromotion = 10 * time.Second // how long a node must stay alive before it is promoted to voter
	deadVoterReplaceDelay = 30 * time.Second // how long a voter must be dead before it is replaced
	deadNodeRemovalDelay  = 24 * time.Hour   // how long a node must be dead before it is removed
)

// raftServerHealth is the leader's view of a node.
type raftServerHealth struct {
	ID                    state.NodeID
	Voter                 bool
	Leader                bool
	Alive                 bool          // the node is reachable and follows the log
	Reachable             bool          // the node runs, although it may be impaired
	TimeSinceAliveChanged time.Duration // time since Alive last changed
	// Leaving is set if the node is stopping or about to be removed.
	Leaving bool
}

// isLost reports whether the node has been gone for so long that it is removed. An impaired node never is, because it recovers once
// it is repaired.
func (n *raftServerHealth) isLost() bool {
	return !n.Alive && !n.Reachable && n.TimeSinceAliveChanged >= deadNodeRemovalDelay
}

// membershipStepKind is the type of a membership change.
type membershipStepKind uint8

// The kinds of membership change. Only non-voters are ever removed from the cluster.
const (
	stepNone membershipStepKind = iota
	stepPromote
	stepDemote
	stepRemove
)

// membershipStep is one membership change.
type membershipStep struct {
	Kind   membershipStepKind
	NodeID state.NodeID
}

// nextMembershipStep returns the leader's next membership change; nodes must be sorted by ID. The target number of voters is
// odd and at most five. A voter that is leaving or has been dead for a while keeps its vote until another node replaces
// it, or until it has been dead for a day. No step leaves the live voters without a majority. If the majority would
// depend on a newly promoted node, that node must have been alive for minUptimeForPromotion.
func nextMembershipStep(nodes []raftServerHealth) membershipStep {
	voters := 0
	alive := 0
	stable := 0
	expected := 0
	for _, n := range nodes {
		if !n.isLost() {
			expected++
		}
		if n.Voter {
			voters++
			if n.Alive {
				alive++
			}
			if !n.Leaving && (n.Alive || n.TimeSinceAliveChanged < deadVoterReplaceDelay) {
				stable++
			}
		}
	}
	want := min(maxVoters, expected)
	want -= 1 - want%2
	if alive <= voters/2 {
		return membershipStep{} // take no step: a membership change cannot commit without a quorum
	}
	if stable < want {
		if s := nextPromotion(nodes, alive > (voters+1)/2); s.Kind != stepNone {
			return s
		}
	}
	if voters > want {
		if s := stepForFirstMatch(nodes, stepDemote, func(n *raftServerHealth) bool {
			return n.Voter && !n.Alive && (n.Leaving || n.TimeSinceAliveChanged >= deadVoterReplaceDelay)
		}); s.Kind != stepNone {
			return s
		}
		if alive-1 > (voters-1)/2 {
			if s := stepForFirstMatch(nodes, stepDemote, func(n *raftServerHealth) bool { return n.Voter && n.Leaving && !n.Leader }); s.Kind != stepNone {
				return s
			}
		}
		if stable > want && alive-1 > (voters-1)/2 {
			return stepForFirstMatch(nodes, stepDemote, func(n *raftServerHealth) bool { return n.Voter && n.Alive && !n.Leader })
		}
	}
	return stepForFirstMatch(nodes, stepRemove, func(n *raftServerHealth) bool { return !n.Voter && n.isLost() })
}

// nextPromotion returns the next step toward promoting a non-voter. hasMargin means that the other voters remain a
// majority even if the new one fails. Without that margin, a candidate must have been alive for minUptimeForPromotion;
// if all candidates are newer, the step instead demotes a voter that is leaving and no longer alive.
func nextPromotion(nodes []raftServerHealth, hasMargin bool) membershipStep {
	match := func(stable bool) func(*raftServerHealth) bool {
		return func(n *raftServerHealth) bool {
			return !n.Voter && n.Alive && !n.Leaving && (!stable || n.TimeSinceAliveChanged >= minUptimeForPromotion)
		}
	}
	if s := stepForFirstMatch(nodes, stepPromote, match(!hasMargin)); s.Kind != stepNone || hasMargin {
		return s
	}
	if stepForFirstMatch(nodes, stepPromote, match(false)).Kind == stepNone {
		return membershipStep{}
	}
	return stepForFirstMatch(nodes, stepDemote, func(n *raftServerHealth) bool { return n.Voter && n.Leaving && !n.Alive })
}

func stepForFirstMatch(nodes []raftServerHealth, kind membershipStepKind, match func(*raftServerHealth) bool) membershipStep {
	for i := range nodes {
		if match(&nodes[i]) {
			return membershipStep{kind, nodes[i].ID}
		}
	}
	return membershipStep{}
}
