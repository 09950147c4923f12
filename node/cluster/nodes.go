package cluster

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
)

// LinkAddrs returns the node-to-node TCP addresses at which other nodes may be found.
func (c *Cluster) LinkAddrs() []string {
	var list []string
	if found := c.joinAddrs.Load(); found != nil {
		for _, at := range *found {
			list = append(list, config.NodeTCPAddr(at).String())
		}
	}
	for _, m := range c.Members() {
		if m.Alive && m.ID != string(c.SelfID()) {
			list = append(list, m.Link)
		}
	}
	c.State().EachNode(func(id state.NodeID, n state.Node) {
		if id != c.SelfID() && !n.Removed {
			list = append(list, n.Addr)
		}
	})
	if raft := c.Raft(); raft != nil && c.State().Cluster().ID == "" && raft.FoundClusterAddr() != "" {
		list = append(list, raft.FoundClusterAddr())
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// knownGossipAddrs returns the gossip addresses of the other members in the replicated state, by node ID. They are
// needed because the `join` names may no longer resolve to any member.
func (c *Cluster) knownGossipAddrs() map[string]string {
	return otherGossipAddrs(c.State(), c.SelfID())
}

func otherGossipAddrs(s *state.State, self state.NodeID) map[string]string {
	addrs := map[string]string{}
	s.EachNode(func(id state.NodeID, n state.Node) {
		if at := gossipAddr(n.Addr); id != self && !n.Removed && at != "" {
			addrs[string(id)] = at
		}
	})
	return addrs
}

// SavedGossipAddrs returns the gossip addresses of the members, as the data directory of a stopped node has them.
func SavedGossipAddrs(dataDir string) []string {
	s, _, err := consensus.ReadLastGoodState(dataDir)
	if err != nil {
		return nil
	}
	return slices.Sorted(maps.Values(otherGossipAddrs(s, "")))
}

// gossipAddr returns a node's gossip address, given its node-to-node TCP address (the inverse of config.NodeTCPAddr).
// It returns "" for an invalid address.
func gossipAddr(peer string) string {
	at, err := netip.ParseAddrPort(peer)
	if err != nil {
		return ""
	}
	return netip.AddrPortFrom(at.Addr(), at.Port()-1).String()
}

// OtherAliveNodes returns the IDs of the other nodes that gossip considers alive.
func (c *Cluster) OtherAliveNodes() (ids []string) {
	for _, m := range c.Members() {
		if m.Alive && m.ID != string(c.SelfID()) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// NodeName returns a node's name, or its ID if the name is unknown.
func (c *Cluster) NodeName(id string) string {
	for _, m := range c.Members() {
		if m.ID == id {
			return m.Name
		}
	}
	if n, ok := c.State().Node(state.NodeID(id)); ok {
		return n.Name
	}
	return id
}

// Members returns the admitted gossip members.
func (c *Cluster) Members() []gossip.Member {
	if g := c.Gossip(); g != nil && !c.gossipStopped.Load() {
		return c.keepAdmittedMembers(g.Members())
	}
	return nil
}

// appliedIndexes returns the applied Raft index of each live node. It omits nodes that the cluster rejects: they do not
// replicate the log, so nothing should wait for them.
func (c *Cluster) appliedIndexes() map[state.NodeID]uint64 {
	list := map[state.NodeID]uint64{}
	for _, m := range c.Members() {
		if m.Alive && !m.Refused {
			list[state.NodeID(m.ID)] = m.AppliedIndex
		}
	}
	list[c.SelfID()] = c.State().Index()
	return list
}

// NumKnownNodes returns the cluster size, excluding removed nodes.
func (c *Cluster) NumKnownNodes() (n int) {
	c.State().EachNode(func(_ state.NodeID, node state.Node) {
		if !node.Removed {
			n++
		}
	})
	return n
}
