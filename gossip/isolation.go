package gossip

import (
	"math/rand/v2"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
)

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
	if g.sinceLastAck() < limit {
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

func (g *Gossip) sinceLastAck() time.Duration {
	return time.Since(time.Unix(0, max(g.lastPingAckUnixNanos.Load(), g.logger.lastTCPOnlyPingAckTime.Load())))
}

const (
	// After contactCheckDelay without an ack, a node pings up to maxContactPings members at once.
	contactCheckDelay = isolationTimeout / 2
	maxContactPings   = 8
)

// contactLoop looks for a member that answers while no acks arrive, until Close. memberlist probes one member at a time, so its probes
// of failed members alone can last until isolationTimeout. A large cluster waits longer instead, because it may be congested.
func (g *Gossip) contactLoop() {
	for tick.Await(g.ctx, max(contactCheckDelay-g.sinceLastAck(), contactCheckDelay/2)) {
		if g.sinceLastAck() < contactCheckDelay || g.memberlist().isLarge {
			continue
		}
		others := g.members.otherAliveIDs()
		var pings task.Group
		for _, i := range rand.Perm(len(others))[:min(len(others), maxContactPings)] {
			m, _ := g.members.find(others[i])
			pings.Go(func() {
				if g.ping(&m) == nil {
					g.lastPingAckUnixNanos.Store(time.Now().UnixNano())
				}
			})
		}
		pings.Wait()
	}
}
