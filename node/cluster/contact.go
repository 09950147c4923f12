package cluster

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
)

// recentContactTTL is how long a direct contact counts as evidence that a node is alive. Gossip normally announces the
// node within a second.
const recentContactTTL = 10 * time.Second

// recentContactTable holds the nodes that recently exchanged an RPC with this one, by ID.
type recentContactTable struct {
	mu       sync.Mutex
	byNodeID map[string]nodeContact
}

type nodeContact struct {
	linkAddr string
	lastSeen time.Time
}

func (c *recentContactTable) add(id, addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byNodeID[id] = nodeContact{addr, time.Now()}
}

// notInGossip returns the nodes with a recent RPC that gossip does not list as alive and has not declared dead since
// that RPC.
func (c *recentContactTable) notInGossip(members []gossip.Member) map[string]nodeContact {
	c.mu.Lock()
	maps.DeleteFunc(c.byNodeID, func(_ string, n nodeContact) bool { return time.Since(n.lastSeen) > recentContactTTL })
	nodes := maps.Clone(c.byNodeID)
	c.mu.Unlock()
	for _, m := range members {
		if m.Alive || m.AliveChangedAt.After(nodes[m.ID].lastSeen) {
			delete(nodes, m.ID)
		}
	}
	return nodes
}

// RecordRPCContact records that node id, at node-to-node TCP address addr, has just sent or answered an RPC. Cluster.Call
// can then reach it without waiting for gossip.
func (c *Cluster) RecordRPCContact(id, addr string) {
	if n, _ := c.State().Node(state.NodeID(id)); id != "" && addr != "" && id != string(c.SelfID()) && !n.Removed {
		c.recentRPCContacts.add(id, addr)
	}
}

// AliveNodesNotInGossip returns the IDs of the nodes that are alive according to RecordRPCContact, but not yet according to gossip.
func (c *Cluster) AliveNodesNotInGossip() []string {
	return slices.Collect(maps.Keys(c.recentRPCContacts.notInGossip(c.Members())))
}

// IsJoining reports whether node id is alive but not yet in this node's copy of the replicated membership table.
func (c *Cluster) IsJoining(id string) bool {
	_, known := c.State().Node(state.NodeID(id))
	return !known && c.linkAddr(id) != ""
}

// linkAddr returns the node-to-node TCP address of a live node, or "".
func (c *Cluster) linkAddr(id string) string {
	if m, _ := c.Member(id); m.Alive {
		return m.Link
	}
	return c.recentRPCContacts.notInGossip(c.Members())[id].linkAddr
}
