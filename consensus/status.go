package consensus

import "slices"

// Role is a node's role in Raft.
type Role string

// The roles.
const (
	RoleLeader   Role = "leader"
	RoleFollower Role = "follower"
	RoleNonVoter Role = "non-voter"
	RoleNone     Role = "none" // not taking part in Raft at the moment
)

// Status is one node's view of Raft.
type Status struct {
	Part      Role     `json:"part"`
	Leader    NodeID   `json:"leader,omitempty"` // empty if no leader is known
	Cluster   Cluster  `json:"cluster"`
	Applied   uint64   `json:"applied"` // index of the state in use
	Term      uint64   `json:"term"`    // current term, or 0 without a log
	Last      uint64   `json:"last"`    // index of the last log entry
	Voters    []NodeID `json:"voters"`
	NonVoters []NodeID `json:"non_voters"`
	Missing   []NodeID `json:"missing"` // voters that gossip does not consider alive
	// Awaits describes what bootstrap is waiting for, until the cluster is formed.
	Awaits string `json:"awaits,omitempty"`
	// Stopped is the reason why the node is not taking part in Raft, if any.
	Stopped string `json:"stopped,omitempty"`
}

// HasQuorum reports whether a majority of the voters is alive.
func (s *Status) HasQuorum() bool {
	return len(s.Voters) > 0 && 2*(len(s.Voters)-len(s.Missing)) > len(s.Voters)
}

// Status returns this node's view of Raft, without contacting other nodes.
func (c *Consensus) Status() Status {
	s := Status{Part: RoleNone, Cluster: c.cluster(), Applied: c.applied.published()}
	e, why := c.engine()
	if e == nil {
		s.Stopped = why.Error()
		return s
	}
	if i, ok := e.(*instance); ok {
		s.Term, s.Last = i.raft.CurrentTerm(), i.raft.LastIndex()
	}
	s.Awaits = c.waitReason()
	s.Leader, _ = e.leader()
	servers := e.servers()
	var alive map[NodeID]uint64
	if c.o.AliveNodes != nil {
		alive = c.o.AliveNodes()
	}
	for _, n := range servers {
		switch _, seen := alive[n.id]; {
		case !n.voter:
			s.NonVoters = append(s.NonVoters, n.id)
		default:
			s.Voters = append(s.Voters, n.id)
			if !seen && n.id != c.o.ID {
				s.Missing = append(s.Missing, n.id)
			}
		}
	}
	switch {
	case s.Leader == c.o.ID:
		s.Part = RoleLeader
	case slices.Contains(s.Voters, c.o.ID):
		s.Part = RoleFollower
	case slices.Contains(s.NonVoters, c.o.ID):
		s.Part = RoleNonVoter
	}
	if err := c.joinRejection(); err != nil {
		s.Stopped = err.Error()
	}
	return s
}
