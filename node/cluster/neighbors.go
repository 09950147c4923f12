package cluster

import (
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// One node may call all others, as for a command. What every node does must involve only a few others, or the cluster's work and its
// connections would grow with the square of its size.

// neighborCount is the number of members among the Neighbors in a cluster with more than transport.MaxFullMeshPeers others.
const neighborCount = 2

// IsFullMesh reports whether the cluster is so small that every node may call all others.
func (c *Cluster) IsFullMesh() bool { return c.NumAliveNodes()-1 <= transport.MaxFullMeshPeers }

// IsConverging reports whether this node of a large cluster is still finding the others. Work that can wait should do so.
func (c *Cluster) IsConverging() bool {
	g := c.Gossip()
	return g != nil && g.IsConverging()
}

func (c *Cluster) isCongested() bool {
	g := c.Gossip()
	return g != nil && g.IsCongested()
}

// Neighbors returns the IDs of the live nodes that this one calls periodically. In a full mesh these are all others. There are
// none while IsConverging.
func (c *Cluster) Neighbors() []string {
	if c.IsConverging() {
		return nil
	}
	isSound := func(id string) bool { return c.Capabilities(id).Has(capability.Member | capability.FollowsLog) }
	return selectNeighbors(string(c.SelfID()), c.OtherAliveNodes(), isSound)
}

// selectNeighbors returns the nodes that follow self in the order of IDs, until neighborCount of them are sound. Every node is thus
// the neighbor of at least neighborCount others.
func selectNeighbors(self string, others []string, isSound func(id string) bool) []string {
	if len(others) <= transport.MaxFullMeshPeers {
		return others
	}
	slices.SortFunc(others, func(a, b string) int { return transport.CompareAfter(self, a, b) })
	count := 0
	for sound := 0; sound < neighborCount && count < transport.MaxFullMeshPeers; count++ {
		if isSound(others[count]) {
			sound++
		}
	}
	return others[:count]
}

// LinkAddrs returns the node-to-node TCP addresses at which other nodes may be found, the most promising first. It takes them from each
// source in turn, because any source may be outdated.
func (c *Cluster) LinkAddrs() []string {
	var found, joins []string
	if raft := c.Raft(); raft != nil && c.State().Cluster().ID == "" && raft.FoundClusterAddr() != "" {
		found = append(found, raft.FoundClusterAddr())
	}
	if resolved := c.joinAddrs.Load(); resolved != nil {
		for _, at := range *resolved {
			joins = append(joins, config.NodeTCPAddr(at).String())
		}
	}
	if c.NumKnownNodes() > transport.MaxFullMeshPeers+1 { // all nodes have the same seeds, so spare them
		return interleave(slices.Concat(interleave(c.gossipLinkAddrs(), c.nodeTableAddrs()), joins))
	}
	return interleave(found, c.gossipLinkAddrs(), joins, c.nodeTableAddrs())
}

// gossipLinkAddrs returns the addresses of the other live nodes. Those that follow the log come first, beginning after this node. The
// rest are in the order of IDs, in which they bootstrap a cluster.
func (c *Cluster) gossipLinkAddrs() (addrs []string) {
	self := string(c.SelfID())
	var followers, others []gossip.Member
	for _, m := range c.Members() {
		switch {
		case !m.Alive || m.ID == self:
		case c.MemberCapabilities(m).Has(capability.Member | capability.FollowsLog):
			followers = append(followers, m)
		default:
			others = append(others, m)
		}
	}
	slices.SortFunc(followers, func(a, b gossip.Member) int { return transport.CompareAfter(self, a.ID, b.ID) })
	for _, m := range append(followers, others...) {
		addrs = append(addrs, m.Link)
	}
	return addrs
}

// nodeTableAddrs returns the addresses of the other members in the replicated state, beginning after this node.
func (c *Cluster) nodeTableAddrs() []string {
	self := string(c.SelfID())
	var ids []string
	addrByID := map[string]string{}
	c.State().EachNode(func(id state.NodeID, n state.Node) {
		if string(id) != self && !n.Removed {
			ids = append(ids, string(id))
			addrByID[string(id)] = n.Addr
		}
	})
	slices.SortFunc(ids, func(a, b string) int { return transport.CompareAfter(self, a, b) })
	addrs := make([]string, len(ids))
	for i, id := range ids {
		addrs[i] = addrByID[id]
	}
	return addrs
}

// interleave returns the first elements of all lists, then the second ones, and so on, without repetitions.
func interleave(lists ...[]string) (merged []string) {
	longest := 0
	for _, list := range lists {
		longest = max(longest, len(list))
	}
	seen := map[string]bool{}
	for i := range longest {
		for _, list := range lists {
			if i < len(list) && !seen[list[i]] {
				seen[list[i]] = true
				merged = append(merged, list[i])
			}
		}
	}
	return merged
}
