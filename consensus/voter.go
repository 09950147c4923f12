package consensus

import "time"

// maxVoters is the maximum number of voters. Further nodes are non-voters.
const maxVoters = 5

// How long a node must be alive or dead before the leader acts.
const (
	promoteAfter = 10 * time.Second // continuously alive
	replaceAfter = 30 * time.Second // dead
	removeAfter  = 24 * time.Hour   // dead
)

// ServerHealth is the leader's view of a node.
type ServerHealth struct {
	ID     NodeID
	Voter  bool
	Leader bool
	Alive  bool          // and not lagging far behind the log
	For    time.Duration // time since Alive last changed
	// Leaving is set if the node is stopping or about to be removed.
	Leaving bool
}

// StepKind is the type of a membership change.
type StepKind uint8

// The kinds of step. Only non-voters are removed.
const (
	StepNone StepKind = iota
	StepPromote
	StepDemote
	StepRemove
)

// Step is one membership change.
type Step struct {
	Kind StepKind
	ID   NodeID
}

// NextVoterStep returns the leader's next membership change; nodes must be sorted by ID. The target number of voters is
// odd and at most five. A voter that is leaving or has been dead for a while keeps its vote until another node replaces
// it, or until it has been dead for a day. No step leaves the live voters without a majority. If the majority would
// depend on a newly promoted node, that node must have been alive for promoteAfter.
func NextVoterStep(nodes []ServerHealth) Step {
	voters, alive, stable, expected := 0, 0, 0, 0
	for _, n := range nodes {
		if n.Alive || n.For < removeAfter {
			expected++
		}
		if n.Voter {
			voters++
			if n.Alive {
				alive++
			}
			if !n.Leaving && (n.Alive || n.For < replaceAfter) {
				stable++
			}
		}
	}
	want := min(maxVoters, expected)
	want -= 1 - want%2
	if alive <= voters/2 {
		return Step{} // no quorum to commit a change
	}
	if stable < want {
		if s := nextPromotion(nodes, alive > (voters+1)/2); s.Kind != StepNone {
			return s
		}
	}
	if voters > want {
		if s := firstMatch(nodes, StepDemote, func(n *ServerHealth) bool { return n.Voter && !n.Alive && (n.Leaving || n.For >= replaceAfter) }); s.Kind != StepNone {
			return s
		}
		if alive-1 > (voters-1)/2 {
			if s := firstMatch(nodes, StepDemote, func(n *ServerHealth) bool { return n.Voter && n.Leaving && !n.Leader }); s.Kind != StepNone {
				return s
			}
		}
		if stable > want && alive-1 > (voters-1)/2 {
			return firstMatch(nodes, StepDemote, func(n *ServerHealth) bool { return n.Voter && n.Alive && !n.Leader })
		}
	}
	return firstMatch(nodes, StepRemove, func(n *ServerHealth) bool { return !n.Voter && !n.Alive && n.For >= removeAfter })
}

// nextPromotion returns the next step toward promoting a non-voter. hasMargin means that the other voters remain a
// majority even if the new one fails. Without that margin, the candidate must be stable, or a voter that has left is
// demoted first.
func nextPromotion(nodes []ServerHealth, hasMargin bool) Step {
	match := func(stable bool) func(*ServerHealth) bool {
		return func(n *ServerHealth) bool {
			return !n.Voter && n.Alive && !n.Leaving && (!stable || n.For >= promoteAfter)
		}
	}
	if s := firstMatch(nodes, StepPromote, match(!hasMargin)); s.Kind != StepNone || hasMargin {
		return s
	}
	if firstMatch(nodes, StepPromote, match(false)).Kind == StepNone {
		return Step{}
	}
	return firstMatch(nodes, StepDemote, func(n *ServerHealth) bool { return n.Voter && n.Leaving && !n.Alive })
}

func firstMatch(nodes []ServerHealth, kind StepKind, match func(*ServerHealth) bool) Step {
	for i := range nodes {
		if match(&nodes[i]) {
			return Step{kind, nodes[i].ID}
		}
	}
	return Step{}
}
