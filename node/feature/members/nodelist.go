package members

import (
	"cmp"
	"slices"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/placement"
)

// ListNodes returns the nodes recorded in the replicated state, plus those that only gossip knows so far, sorted by name. It
// contacts none of them. A standalone node returns only itself.
func ListNodes(c clusterAPI) []admin.Node {
	raftStatus := c.Raft().Status()
	self := string(c.SelfID())
	if conf := c.Config(); conf == nil || c.Raft().Removed() {
		standalone := admin.Node{NodeName: admin.NodeName{ID: self}, Role: admin.RoleNone, Alive: true, Ready: true, Applied: raftStatus.Applied, Self: true}
		standalone.Capabilities = c.SelfCapabilities()
		if conf != nil {
			standalone.Name = conf.Node
			standalone.Addr = conf.Listen.String()
		}
		return []admin.Node{standalone}
	}
	known := map[string]*admin.Node{}
	nodeFor := func(id string) *admin.Node {
		if known[id] == nil {
			known[id] = &admin.Node{NodeName: admin.NodeName{ID: id}, Role: raftRole(&raftStatus, state.NodeID(id)), Self: id == self}
			if raftStatus.StopReason != "" && len(raftStatus.Voters) == 0 {
				known[id].Role = admin.RoleUnknown
			}
		}
		return known[id]
	}
	c.State().EachNode(func(id state.NodeID, n state.Node) {
		if !n.Removed {
			m := nodeFor(string(id))
			m.Name = n.Name
			m.Boot = n.Boot
		}
	})
	for _, g := range c.Members() {
		if !g.Alive && known[g.ID] == nil && raftRole(&raftStatus, state.NodeID(g.ID)) == admin.RoleNone {
			continue // it stopped before it joined Raft, so it is not a member and cannot be removed
		}
		m := nodeFor(g.ID)
		m.Name = g.Name
		m.Addr = g.Addr
		m.Alive = g.Alive
		m.Since = g.AliveChangedAt
		m.Applied = g.AppliedIndex
		m.Boot = g.Boot
		m.Ready = g.Ready
		m.Draining = g.Draining
		m.Capabilities = c.MemberCapabilities(g)
		m.Stopped = !g.Alive && g.KeepsServing // during an upgrade; Departure knows of a shutdown
		if g.Alive && !g.Ready {
			m.NotReadyReason = capability.Faults(g.Faults).Reason()
		}
		if g.Alive {
			m.VirtualIPs = placement.HeldVIPs(g.Addresses)
		}
	}
	own := nodeFor(self)
	own.Name = c.Config().Node
	own.Addr = c.Config().Listen.String()
	own.Alive = true
	own.Capabilities = c.SelfCapabilities()
	own.Applied = raftStatus.Applied
	var list []admin.Node
	for _, m := range known {
		if d := c.Departure(state.NodeID(m.ID)); !m.Alive && (d.Stopped || d.Replaced) {
			m.Stopped = d.Stopped
			m.Replaced = d.Replaced
			m.Since = d.Time
		}
		m.Witness = c.IsWitnessNode(m.ID)
		list = append(list, *m)
	}
	slices.SortFunc(list, func(a, b admin.Node) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return list
}

// raftRole returns a node's role in Raft.
func raftRole(s *consensus.Status, id state.NodeID) string {
	switch {
	case id == s.Leader:
		return admin.RoleLeader
	case slices.Contains(s.Voters, id):
		return admin.RoleVoter
	case slices.Contains(s.NonVoters, id):
		return admin.RoleNonVoter
	}
	return admin.RoleNone
}
