package gossip

import "time"

// A node counts as isolated after four probe intervals without a ping ack.
const (
	isolatedAfter      = 1600 * time.Millisecond
	isolatedAfterLarge = 4 * time.Second
)

// Isolated reports whether some members count as alive although none has acknowledged a ping recently. A node that is
// cut off learns it this way several seconds before it declares the others dead, for which it lacks confirmations.
func (g *Gossip) Isolated() bool {
	limit := isolatedAfter
	if g.o.Large {
		limit = isolatedAfterLarge
	}
	if time.Since(time.Unix(0, max(g.lastAck.Load(), g.logger.pingedByTCP.Load()))) < limit {
		return false
	}
	others := g.members.others()
	for _, id := range others {
		if m, _ := g.members.find(id); time.Since(m.Since) < limit { // it may not have been pinged yet
			return false
		}
	}
	return len(others) > 0
}
