package node

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
)

// linkAddrs returns the node-to-node TCP addresses at which other nodes may be found.
func (c *cluster) linkAddrs() []string {
	var list []string
	if found := c.joinAddrs.Load(); found != nil {
		for _, at := range *found {
			list = append(list, config.PeerAddr(at).String())
		}
	}
	for _, m := range c.members() {
		if m.Alive && m.ID != string(c.selfID()) {
			list = append(list, m.Link)
		}
	}
	c.state().Nodes(func(id consensus.NodeID, n consensus.Node) {
		if id != c.selfID() && !n.Removed {
			list = append(list, n.Addr)
		}
	})
	slices.Sort(list)
	return slices.Compact(list)
}

// knownGossipAddrs returns the gossip addresses of the other nodes in the node table, by ID. `join` may no longer
// resolve to any of them.
func (c *cluster) knownGossipAddrs() map[string]string {
	addrs := map[string]string{}
	c.state().Nodes(func(id consensus.NodeID, n consensus.Node) {
		if at := gossipAddr(n.Addr); id != c.selfID() && !n.Removed && at != "" {
			addrs[string(id)] = at
		}
	})
	return addrs
}

// gossipAddr is the inverse of config.PeerAddr. It returns "" for an invalid address.
func gossipAddr(peer string) string {
	at, err := netip.ParseAddrPort(peer)
	if err != nil {
		return ""
	}
	return netip.AddrPortFrom(at.Addr(), at.Port()-1).String()
}

// aliveNodes returns the IDs of the nodes that gossip considers alive, this node first.
func (c *cluster) aliveNodes() []string {
	list := []string{string(c.selfID())}
	for _, m := range c.members() {
		if m.Alive && m.ID != string(c.selfID()) {
			list = append(list, m.ID)
		}
	}
	return list
}

// nodeName returns a node's name, or its ID if the name is unknown.
func (c *cluster) nodeName(id string) string {
	for _, m := range c.members() {
		if m.ID == id {
			return m.Name
		}
	}
	if n, ok := c.state().Node(consensus.NodeID(id)); ok {
		return n.Name
	}
	return id
}

// callNode sends an RPC to a live node.
func (c *cluster) callNode(ctx context.Context, id, method string, body []byte) ([]byte, error) {
	for _, m := range c.members() {
		if m.ID == id && m.Alive {
			return c.link.Load().Call(ctx, m.Link, method, body)
		}
	}
	return nil, fmt.Errorf("node %s is not there", id)
}

// members returns the admitted gossip members.
func (c *cluster) members() []gossip.Member {
	if g := c.gossip.Load(); g != nil && !c.gossipStopped.Load() {
		return c.filterAdmitted(g.Members())
	}
	return nil
}

// appliedIndexes returns the applied Raft index of each live node. Rejected nodes are omitted: they do not follow the
// log, and nothing should wait for them.
func (c *cluster) appliedIndexes() map[consensus.NodeID]uint64 {
	list := map[consensus.NodeID]uint64{}
	for _, m := range c.members() {
		if m.Alive && !m.Refused {
			list[consensus.NodeID(m.ID)] = m.Applied
		}
	}
	list[c.selfID()] = c.state().Index()
	return list
}

// numKnownNodes returns the cluster size, excluding removed nodes.
func (c *cluster) numKnownNodes() (n int) {
	c.state().Nodes(func(_ consensus.NodeID, node consensus.Node) {
		if !node.Removed {
			n++
		}
	})
	return n
}
