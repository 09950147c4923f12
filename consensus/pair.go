package consensus

import "time"

// pairRemovalDelay replaces deadNodeRemovalDelay in a pair. Its node is repaired rather than replaced, which can take a weekend. A node that
// was away for no longer than this still has a valid gossip key.
const pairRemovalDelay = 7 * 24 * time.Hour

// postponeRemovalFromPair keeps a node of a pair, which may have a witness, from counting as lost before pairRemovalDelay.
func postponeRemovalFromPair(nodes []raftServerHealth) {
	isInPair := func(n *raftServerHealth) bool { return !n.HasSuccessor && !n.Witness }
	if countNodes(nodes, isInPair) != 2 {
		return
	}
	for at := range nodes {
		if n := &nodes[at]; isInPair(n) && n.isLost() && n.TimeSinceAliveChanged < pairRemovalDelay {
			n.TimeSinceAliveChanged = deadNodeRemovalDelay - time.Second
		}
	}
}
