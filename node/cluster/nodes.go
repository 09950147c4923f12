package cluster

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
)

// expectedGossipAddrs returns the gossip addresses of the other members in the replicated state, by node ID. They are
// needed because the `join` names may no longer resolve to any member. It returns none while new members delay gossip.
func (c *Cluster) expectedGossipAddrs() map[string]string {
	if c.isGossipDelayed.Load() || c.IsAdmittingCrowd() {
		return nil
	}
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

// NumAliveNodes returns the number of nodes that gossip considers alive, including this one.
func (c *Cluster) NumAliveNodes() int {
	if g := c.Gossip(); g != nil && !c.gossipStopped.Load() {
		return g.Size()
	}
	return 1
}

// NodeName returns a node's name, or its ID if the name is unknown.
func (c *Cluster) NodeName(id string) string {
	if m, known := c.Member(id); known {
		return m.Name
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

// Member returns the element of Members with the given ID.
func (c *Cluster) Member(id string) (gossip.Member, bool) {
	if g := c.Gossip(); g != nil && !c.gossipStopped.Load() {
		if m, known := g.Member(id); known && c.admitMember(m) == nil {
			return m, true
		}
	}
	return gossip.Member{}, false
}

// appliedIndexes returns the applied Raft index of each live node. It omits nodes that the cluster rejects: they do not
// replicate the log, so nothing should wait for them.
func (c *Cluster) appliedIndexes() map[state.NodeID]uint64 {
	list := map[state.NodeID]uint64{}
	for _, m := range c.Members() {
		if c.isInOtherEpoch(m.ID) {
			m.AppliedIndex = 0
		}
		if m.Alive && !m.Refused {
			list[state.NodeID(m.ID)] = m.AppliedIndex
		}
	}
	list[c.SelfID()] = c.State().Index()
	return list
}

// NumKnownNodes returns the cluster size, excluding removed nodes.
func (c *Cluster) NumKnownNodes() int { return len(c.memberNamesByID()) }

// memberIndex indexes the node table of a state.
type memberIndex struct {
	state     *state.State
	namesByID map[string]string
}

// memberNamesByID returns the names of the nodes that have not been removed. The caller must not modify the map. It is cached, because
// searching the node table for each member was 7% of the CPU time of a large cluster.
func (c *Cluster) memberNamesByID() map[string]string {
	s := c.State()
	cached := c.memberIndex.Load()
	if cached != nil && cached.state == s {
		return cached.namesByID
	}
	next := &memberIndex{state: s}
	if cached != nil && s.NodesUnchangedSince(cached.state) {
		next.namesByID = cached.namesByID
	} else {
		next.namesByID = map[string]string{}
		s.EachNode(func(id state.NodeID, n state.Node) {
			if !n.Removed {
				next.namesByID[string(id)] = n.Name
			}
		})
	}
	c.memberIndex.Store(next)
	return next.namesByID
}
