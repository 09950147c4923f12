package consensus

import (
	"slices"

	"github.com/weir-lb/weir/consensus/state"
)

// Role is a node's role in Raft.
type Role string

// Values of Role.
const (
	RoleLeader   Role = "leader"
	RoleFollower Role = "follower"
	RoleNonVoter Role = "non-voter"
	RoleNone     Role = "none" // not taking part in Raft at the moment
)

// Status is one node's view of Raft.
type Status struct {
	Role        Role           `json:"part"`
	Leader      state.NodeID   `json:"leader,omitempty"` // empty if no leader is known
	Cluster     state.Cluster  `json:"cluster"`
	Applied     uint64         `json:"applied"` // log index of the state that this node is using
	Term        uint64         `json:"term"`    // current term, or 0 without a log
	LastIndex   uint64         `json:"last"`    // index of the last log entry
	Voters      []state.NodeID `json:"voters"`
	NonVoters   []state.NodeID `json:"non_voters"`
	Unreachable []state.NodeID `json:"missing"` // voters that gossip does not consider alive
	// WaitingFor describes what bootstrap is waiting for, until the cluster is formed.
	WaitingFor string `json:"awaits,omitempty"`
	// StopReason is the reason why the node is not taking part in Raft, if any.
	StopReason string `json:"stopped,omitempty"`
}

// HasQuorum reports whether a majority of the voters is alive.
func (s *Status) HasQuorum() bool {
	return len(s.Voters) > 0 && 2*(len(s.Voters)-len(s.Unreachable)) > len(s.Voters)
}

// Status returns this node's view of Raft, without contacting other nodes.
func (c *Consensus) Status() Status {
	s := Status{Role: RoleNone, Cluster: c.clusterIdentity(), Applied: c.appliedState.lastPublishedIndex()}
	e, why := c.engine()
	if e == nil {
		s.StopReason = why.Error()
		return s
	}
	servers := e.servers() // first, so that LastIndex covers this configuration
	if i, ok := e.(*raftInstance); ok {
		s.Term = i.raft.CurrentTerm()
		s.LastIndex = i.raft.LastIndex()
	}
	s.WaitingFor = c.currentBootstrapWaitReason()
	s.Leader, _ = e.leader()
	alive := c.opts.AliveNodeAppliedIndexes()
	for _, n := range servers {
		if !n.voter {
			s.NonVoters = append(s.NonVoters, n.id)
			continue
		}
		s.Voters = append(s.Voters, n.id)
		if _, ok := alive[n.id]; !ok && n.id != c.opts.ID {
			s.Unreachable = append(s.Unreachable, n.id)
		}
	}
	switch {
	case s.Leader == c.opts.ID:
		s.Role = RoleLeader
	case slices.Contains(s.Voters, c.opts.ID):
		s.Role = RoleFollower
	case slices.Contains(s.NonVoters, c.opts.ID):
		s.Role = RoleNonVoter
	}
	if err := c.joinRejection(); err != nil {
		s.StopReason = err.Error()
	}
	return s
}
