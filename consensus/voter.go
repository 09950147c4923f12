package consensus

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// maxVoters is the maximum number of voters. Further nodes are non-voters.
const maxVoters = 5

// minRedundantVoters is the smallest number of voters that tolerates a failure.
const minRedundantVoters = 3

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
	Leaving      bool
	Stopped      bool   // it is Leaving because it was shut down, and not for an upgrade
	HasSuccessor bool   // it is gone, and a newer node has taken its place
	Locality     string // empty if unknown
	Witness      bool
}

// isRecentlyAlive reports whether the node is alive, or may only be restarting.
func (n *raftServerHealth) isRecentlyAlive() bool {
	return n.Alive || n.TimeSinceAliveChanged < deadVoterReplaceDelay
}

// isStableVoter reports whether the node has a vote that need not move.
func (n *raftServerHealth) isStableVoter() bool { return n.Voter && !n.Leaving && n.isRecentlyAlive() }

func (n *raftServerHealth) isCandidate() bool { return !n.Voter && n.Alive && !n.Leaving }

func (n *raftServerHealth) isProvenCandidate() bool {
	return n.isCandidate() && n.TimeSinceAliveChanged >= minUptimeForPromotion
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

// targetVoters returns the number of voters that the cluster should have, which is odd and at most maxVoters. Only live nodes raise
// it. It falls below minRedundantVoters only with the number of members, because a single voter would be a single point of failure.
func targetVoters(nodes []raftServerHealth) int {
	voters := countNodes(nodes, func(n *raftServerHealth) bool { return n.Voter })
	live := countNodes(nodes, func(n *raftServerHealth) bool { return n.Alive && !n.Leaving })
	members := countNodes(nodes, func(n *raftServerHealth) bool { return !n.isLost() && !n.HasSuccessor })
	recent := countNodes(nodes, func(n *raftServerHealth) bool {
		return n.isCandidate() || (n.Voter && !n.Stopped && n.isRecentlyAlive())
	})
	kept := min(voters, max(recent, min(members, minRedundantVoters)))
	want := min(maxVoters, max(live, kept))
	return want - (1 - want%2)
}

// nextMembershipStep returns the leader's next step toward targetVoters live voters that are spread over the localities; nodes must
// be sorted by ID. No step leaves the live voters without a majority.
func nextMembershipStep(nodes []raftServerHealth) membershipStep {
	voters := countNodes(nodes, func(n *raftServerHealth) bool { return n.Voter })
	alive := countNodes(nodes, func(n *raftServerHealth) bool { return n.Voter && n.Alive })
	stable := countNodes(nodes, (*raftServerHealth).isStableVoter)
	want := targetVoters(nodes)
	if alive <= voters/2 {
		return membershipStep{} // take no step: a membership change cannot commit without a quorum
	}
	if want == 1 { // a witness must not become the only voter
		nodes = slices.DeleteFunc(slices.Clone(nodes), func(n raftServerHealth) bool { return n.Witness && n.isCandidate() })
	}
	var step membershipStep
	if stable < want {
		step = nextPromotion(nodes, alive > (voters+1)/2)
	}
	if step.Kind == stepNone && voters > want {
		step = nextDemotion(nodes, alive-1 > (voters-1)/2)
	}
	if voters == want && stable == want && alive == want {
		step = nextLocalitySwap(nodes)
	}
	if step.Kind != stepNone {
		return step
	}
	return stepForFirstMatch(nodes, stepRemove, func(n *raftServerHealth) bool { return !n.Voter && n.isLost() })
}

// nextPromotion returns the next step toward promoting a non-voter. hasMargin means that the other voters remain a
// majority even if the new one fails. Without that margin, a candidate must have been alive for minUptimeForPromotion;
// if all candidates are newer, the step instead demotes a voter that is leaving and no longer alive.
func nextPromotion(nodes []raftServerHealth, hasMargin bool) membershipStep {
	nodes = sortedByLocalityVotes(nodes, fewestFirst)
	if s := stepForFirstMatch(nodes, stepPromote, (*raftServerHealth).isCandidate); s.Kind == stepNone || hasMargin {
		return s
	}
	if s := stepForFirstMatch(nodes, stepPromote, (*raftServerHealth).isProvenCandidate); s.Kind != stepNone {
		return s
	}
	return stepForFirstMatch(nodes, stepDemote, func(n *raftServerHealth) bool { return n.Voter && n.Leaving && !n.Alive })
}

// nextDemotion demotes the least useful of too many voters. hasMargin means that the quorum can spare a live one.
func nextDemotion(nodes []raftServerHealth, hasMargin bool) membershipStep {
	hasSurplus := countNodes(nodes, (*raftServerHealth).isStableVoter) > targetVoters(nodes)
	followers := slices.DeleteFunc(sortedByLocalityVotes(nodes, mostFirst), func(n raftServerHealth) bool { return !n.Voter || n.Leader })
	for _, match := range []func(*raftServerHealth) bool{
		func(n *raftServerHealth) bool { return !n.Alive && !n.isStableVoter() },
		func(n *raftServerHealth) bool { return hasMargin && n.Leaving },
		func(n *raftServerHealth) bool { return hasSurplus && !n.Alive },
		func(*raftServerHealth) bool { return hasSurplus && hasMargin },
	} {
		if s := stepForFirstMatch(followers, stepDemote, match); s.Kind != stepNone {
			return s
		}
	}
	return membershipStep{}
}

// nextLocalitySwap promotes a node whose locality has at least two votes fewer than another, which then loses one in nextDemotion.
// Each swap makes the spread more even, so the swaps end.
func nextLocalitySwap(nodes []raftServerHealth) membershipStep {
	votes := votesByLocality(nodes)
	most := 0
	for _, count := range votes {
		most = max(most, count)
	}
	return stepForFirstMatch(sortedByLocalityVotes(nodes, fewestFirst), stepPromote, func(n *raftServerHealth) bool {
		return n.isProvenCandidate() && n.Locality != "" && votes[n.Locality]+1 < most
	})
}

// votesByLocality counts the stable voters of each known locality.
func votesByLocality(nodes []raftServerHealth) map[string]int {
	votes := map[string]int{}
	for _, n := range nodes {
		if n.isStableVoter() && n.Locality != "" {
			votes[n.Locality]++
		}
	}
	return votes
}

// The orders of sortedByLocalityVotes.
const fewestFirst, mostFirst = 1, -1

// sortedByLocalityVotes returns a copy of nodes, sorted by the number of votes in their localities.
func sortedByLocalityVotes(nodes []raftServerHealth, order int) []raftServerHealth {
	votes := votesByLocality(nodes)
	nodes = slices.Clone(nodes)
	slices.SortStableFunc(nodes, func(a, b raftServerHealth) int { return order * (votes[a.Locality] - votes[b.Locality]) })
	return nodes
}

func countNodes(nodes []raftServerHealth, match func(*raftServerHealth) bool) (count int) {
	for i := range nodes {
		if match(&nodes[i]) {
			count++
		}
	}
	return count
}

func stepForFirstMatch(nodes []raftServerHealth, kind membershipStepKind, match func(*raftServerHealth) bool) membershipStep {
	for i := range nodes {
		if match(&nodes[i]) {
			return membershipStep{kind, nodes[i].ID}
		}
	}
	return membershipStep{}
}
