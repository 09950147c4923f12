package gossip

import (
	"sync"
	"time"
)

// pacer limits how often a node of a large cluster does something that all nodes tend to do at the same time. A steady stream of
// changes, as when many nodes start, would otherwise keep all nodes busy. It is safe for concurrent use.
type pacer struct {
	intervalPerNode time.Duration // times the size of the cluster, it is the average time between two rounds
	burst           int           // the number of rounds that a rested pacer allows at once

	mu       sync.Mutex
	restedAt time.Time
}

// newForwardingPacer returns the pacer for forwarding new records. Records that have to wait share their packets.
func newForwardingPacer() *pacer { return &pacer{intervalPerNode: 5 * time.Millisecond, burst: 16} }

// newSyncPacer returns the pacer for the anti-entropy exchanges that this node starts.
func newSyncPacer() *pacer { return &pacer{intervalPerNode: 10 * time.Millisecond, burst: 8} }

// newDialPacer returns the pacer for connections to neighbors, which change with every few members.
func newDialPacer() *pacer { return &pacer{intervalPerNode: 50 * time.Millisecond, burst: 4} }

// reserve counts a round in a cluster of the given size and returns 0, or returns how long to wait before trying again.
func (p *pacer) reserve(size int) time.Duration {
	if size <= maxFullMeshNodes {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	interval := p.intervalPerNode * time.Duration(size)
	backlog := max(0, p.restedAt.Sub(now))
	if wait := backlog - interval*time.Duration(p.burst-1); wait > 0 {
		return wait
	}
	p.restedAt = now.Add(backlog + interval)
	return 0
}

// pacedSize returns the size of the cluster by which work is paced. In a large cluster it is a multiple of the real size during
// congestion, so that an overloaded cluster sheds work and recovers.
func (g *Gossip) pacedSize() int {
	if g.IsCongested() {
		return congestionSlowdown * g.members.size()
	}
	return g.members.size()
}

// maxConvergenceTime is how long after its first contact a node may be converging. The other members may be down.
const maxConvergenceTime = 30 * time.Second

// IsConverging reports whether this node of a large cluster has only just begun to find the other members. Its neighbors still change,
// so connections to them would be wasted.
func (g *Gossip) IsConverging() bool {
	if g.opts.ExpectedSize == nil || !g.memberlist().isLarge {
		return false
	}
	if first := g.firstContact.Load(); first != nil && time.Since(*first) > maxConvergenceTime {
		return false
	}
	return 10*g.members.size() < 9*g.opts.ExpectedSize()
}
