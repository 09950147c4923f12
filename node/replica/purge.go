package replica

import "github.com/weir-lb/weir/lb"

// maxPendingPurges bounds the purges that are queued for a replica that hangs.
const maxPendingPurges = 10_000

// sharePurge repeats a cache purge of this process in the others. They share the cache's files, but each keeps entries open.
// It reports whether the primary had an entry.
func (p *Process) sharePurge(purge lb.Purge) (found bool) {
	if p.callPrimary("/purge", purge, &found, purge.Explicit) == primary {
		p.broadcastPurge(purge)
	}
	return found
}

func (p *Process) applyPurge(purge lb.Purge) (found bool) {
	found = p.Balancer.ApplyPurge(purge)
	p.broadcastPurge(purge)
	return found
}

// broadcastPurge queues a purge for all replicas. It waits for them only after an explicit purge request; an
// invalidation goes with the next heartbeat.
func (p *Process) broadcastPurge(purge lb.Purge) {
	p.mu.Lock()
	for _, f := range p.followers {
		if len(f.purges) < maxPendingPurges {
			f.purges = append(f.purges, purge)
		}
	}
	p.mu.Unlock()
	if purge.Explicit {
		p.Sync()
	}
}
