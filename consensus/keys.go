package consensus

import "github.com/weir-lb/weir/consensus/state"

// keyDistributionIndex returns the lowest applied index among the nodes that must have a ring's next key before it is activated.
// Which those are depends on what a node loses without the key:
//
//	sticky, ticket  only sessions, and only until it catches up: the nodes that follow the log
//	gossip          its view of the others, so that it would take their virtual IPs: all live nodes
//	secret          its connections, through which alone it could learn the new secret: all members
func (c *Consensus) keyDistributionIndex(ring state.KeyRingKind) uint64 {
	index := c.appliedState.lastPublishedIndex()
	alive := c.opts.AliveNodeAppliedIndexes()
	connectsNodes := ring == state.GossipKeyRing || ring == state.ClusterSecretRing
	for id, applied := range alive {
		if id != c.opts.ID && (connectsNodes || c.opts.FollowsLog(id)) {
			index = min(index, applied)
		}
	}
	if ring == state.ClusterSecretRing {
		c.State().EachNode(func(id state.NodeID, n state.Node) {
			if id != c.opts.ID && !n.Removed {
				index = min(index, alive[id])
			}
		})
	}
	return index
}
