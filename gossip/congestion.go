package gossip

import "time"

// When the nodes of a large cluster are short of CPU time, probes fail although nobody has. The false suspicions and deaths then make so
// much work that the cluster stays overloaded. A node that sees congestion therefore probes less, and checks a death before it acts on it.

const (
	// congestedRTT is the round-trip time of a probe that shows congestion.
	congestedRTT = 150 * time.Millisecond
	// congestionPausePerRTT is multiplied by such a round-trip time.
	congestionPausePerRTT = 16
	// congestionMemory is how long a node considers the cluster congested after that.
	congestionMemory = 20 * time.Second
	// congestionSlowdown is how much slower a node then forwards and syncs records.
	congestionSlowdown = 5
	// deathGracePeriod is how long a member whose port is open may take to refute its death during congestion.
	deathGracePeriod = 30 * time.Second
	portCheckTimeout = 2 * time.Second
)

// pauseIfCongested delays the next probe after a slow one. memberlist calls it between probes, and holds no lock.
func (d *detector) pauseIfCongested(rtt time.Duration) {
	if !d.isLarge || rtt < congestedRTT {
		return
	}
	d.lastCongestion.Store(new(time.Now()))
	select {
	case <-time.After(congestionPausePerRTT * rtt):
	case <-d.transport.closed:
	}
}

// isCongested reports whether this node of a large cluster has recently had slow probes, or has been suspected itself.
func (d *detector) isCongested() bool {
	last := d.lastCongestion.Load()
	return (last != nil && time.Since(*last) < congestionMemory) || d.GetHealthScore() > 1
}

// onFailure handles a member that d has declared dead. It does not block.
func (g *Gossip) onFailure(d *detector, id nodeID) {
	d.announced.Delete(id)
	m, _ := g.members.find(id)
	if !d.isLarge || d != g.memberlist() || m.Restarting || id == g.selfID || !d.isCongested() {
		g.markDeadUnlessAnnounced(d, id)
		return
	}
	g.startGoroutine("gossip membership", func() {
		if g.isPortOpen(m.Link) {
			select {
			case <-time.After(deathGracePeriod):
			case <-g.ctx.Done():
				return
			}
			if !d.hasAnnounced(id) {
				g.rejoin(&m)
			}
		}
		g.markDeadUnlessAnnounced(d, id)
	})
}

// isPortOpen reports whether addr accepts a TCP connection. The kernel does that however busy the process is.
func (g *Gossip) isPortOpen(addr string) bool {
	conn, err := g.transport.DialTimeout(addr, portCheckTimeout)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
