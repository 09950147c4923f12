package consensus

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// deadNodeSecretWait is how long a new cluster secret waits for members that are down. The wait is limited because the old secret
// may have leaked.
const deadNodeSecretWait = 10 * time.Minute

// keyDistributionIndex returns the lowest applied index among the nodes that must have a ring's next key before it is activated.
// Which those are depends on what a node loses without the key:
//
//	sticky, ticket  only sessions, and only until it catches up: the nodes that follow the log
//	gossip          its view of the others, so that it would take their virtual IPs: all live nodes
//	secret          its connections, through which alone it could learn the new secret: all live nodes, and for
//	                deadNodeSecretWait the other members too, unless they were replaced
func (c *Consensus) keyDistributionIndex(ring state.KeyRingKind) uint64 {
	index := c.appliedState.lastPublishedIndex()
	alive := c.opts.AliveNodeAppliedIndexes()
	notFollowing := c.opts.NodesNotFollowing()
	connectsNodes := ring == state.GossipKeyRing || ring == state.ClusterSecretRing
	for id, applied := range alive {
		if id != c.opts.ID && (connectsNodes || !slices.Contains(notFollowing, id)) {
			index = min(index, applied)
		}
	}
	isRecent := func(k state.Key) bool {
		return k.State == state.KeyNext && c.opts.now().Sub(time.UnixMilli(k.Since)) < deadNodeSecretWait
	}
	if ring == state.ClusterSecretRing && slices.ContainsFunc(c.State().KeyRing(ring), isRecent) {
		c.State().EachNode(func(id state.NodeID, n state.Node) {
			if id != c.opts.ID && !n.Removed && !c.opts.Departure(id).Replaced {
				index = min(index, alive[id])
			}
		})
	}
	return index
}
