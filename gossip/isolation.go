package gossip

import "time"

// A node counts as cut off from the cluster after four or five memberlist probe intervals without a ping ack.
const (
	isolationTimeout             = 1600 * time.Millisecond
	largeClusterIsolationTimeout = 4 * time.Second
)

// Isolated reports whether some members count as alive although none has acknowledged a ping recently. This detects a
// network partition several seconds before the failure detector does, which is slow when no other member confirms its
// suspicions.
func (g *Gossip) Isolated() bool {
	limit := isolationTimeout
	if g.memberlist().isLarge {
		limit = largeClusterIsolationTimeout
	}
	if time.Since(time.Unix(0, max(g.lastPingAckUnixNanos.Load(), g.logger.lastTCPOnlyPingAckTime.Load()))) < limit {
		return false
	}
	others := g.members.otherAliveIDs()
	for _, id := range others {
		if m, _ := g.members.find(id); time.Since(m.AliveChangedAt) < limit { // a member that just became alive may not have been pinged yet
			return false
		}
	}
	return len(others) > 0
}
