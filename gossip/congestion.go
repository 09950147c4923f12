package gossip

import (
	"sync"
	"time"
)

// When the nodes of a large cluster are short of CPU time, probes fail although nobody has. The false suspicions and deaths then make so
// much work that the cluster stays overloaded. A node that sees congestion therefore probes less, and checks a death before it acts on it.
// In a cluster of any size, so does a node that is short of CPU time itself.

const (
	// congestedRTT is the round-trip time of a probe that shows congestion.
	congestedRTT = 150 * time.Millisecond
	// congestionPausePerRTT is multiplied by such a round-trip time.
	congestionPausePerRTT = 16
	// congestionMemory is how long a node considers the cluster congested after that.
	congestionMemory = 20 * time.Second
	// congestionSlowdown is how much slower a node then forwards and syncs records.
	congestionSlowdown = 5
	// deathGracePeriod is how long a member whose port is open may take to refute a doubtful death.
	deathGracePeriod = 30 * time.Second
	portCheckTimeout = 2 * time.Second
	maxPortChecks    = 5
	// A storm is stormChanges joins or updates of members within stormWindow, which go on into its second half. Nodes with spare CPU time
	// find each other sooner.
	stormChanges = 24
	stormWindow  = 10 * time.Second
)

// congestionSigns records what shows congestion. The zero value has seen none. It is safe for concurrent use.
type congestionSigns struct {
	mu          sync.Mutex
	slowProbeAt time.Time
	stormAt     time.Time
	windowBegan time.Time
	changes     int // since windowBegan
}

// countChange counts a join or an update of a member.
func (s *congestionSigns) countChange() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.windowBegan) > stormWindow {
		s.windowBegan = time.Now()
		s.changes = 0
	}
	s.changes++
	if s.changes >= stormChanges && time.Since(s.windowBegan) > stormWindow/2 {
		s.stormAt = time.Now()
	}
}

// pauseAfterProbe records a successful probe, and returns how much longer to wait before the next one.
func (s *congestionSigns) pauseAfterProbe(rtt time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case rtt >= congestedRTT:
		s.slowProbeAt = time.Now()
		return congestionPausePerRTT * rtt
	case time.Since(s.stormAt) < congestionMemory:
		return congestionPausePerRTT * congestedRTT
	}
	return 0
}

func (s *congestionSigns) areRecent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.slowProbeAt) < congestionMemory || time.Since(s.stormAt) < congestionMemory
}

// pauseIfCongested delays d's next probe in a large cluster. memberlist calls it between probes, and holds no lock.
func (g *Gossip) pauseIfCongested(d *detector, rtt time.Duration) {
	pause := d.congestion.pauseAfterProbe(rtt)
	if !d.isLarge || pause == 0 {
		return
	}
	g.lastPingAckUnixNanos.Store(time.Now().Add(pause).UnixNano()) // the lack of acks in that time shows no isolation
	select {
	case <-time.After(pause):
	case <-d.transport.closed:
	}
}

// IsCongested reports whether the cluster is large and seems overloaded.
func (g *Gossip) IsCongested() bool { return g.memberlist().isCongested() }

// IsShortOfCPU reports whether this process has repeatedly waited for a CPU in the last seconds. Its timeouts then say little about others.
func (g *Gossip) IsShortOfCPU() bool { return g.lateness.IsShortOfCPU() }

// isCongested reports whether the cluster is large, and this node has recently seen signs of congestion or has been suspected itself.
func (d *detector) isCongested() bool {
	return d.isLarge && (d.congestion.areRecent() || d.GetHealthScore() > 1)
}

// onFailure handles a member that d has declared dead. It does not block.
func (g *Gossip) onFailure(d *detector, id nodeID) {
	d.announced.Delete(id)
	m, _ := g.members.find(id)
	isDoubtful := d.isCongested() || g.IsShortOfCPU()
	if !isDoubtful || d != g.memberlist() || m.Restarting || id == g.selfID {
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

// isPortOpen reports whether addr accepts a TCP connection. The kernel does that however busy the process is. An attempt that ends
// well after its timeout is repeated, because this process may not have run in time to see the connection.
func (g *Gossip) isPortOpen(addr string) bool {
	for range maxPortChecks {
		began := time.Now()
		conn, err := g.transport.DialTimeout(addr, portCheckTimeout)
		if err == nil {
			conn.Close()
			return true
		}
		if time.Since(began) < portCheckTimeout+portCheckTimeout/4 || g.ctx.Err() != nil {
			break
		}
	}
	return false
}
