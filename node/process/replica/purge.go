package replica

import "github.com/weir-lb/weir/lb"

// maxPendingPurges limits the cache purges queued for an unresponsive replica process.
const maxPendingPurges = 10_000

// propagateCachePurge repeats a cache purge in this node's other processes, which share the cache files but keep their
// own open entries. It reports whether the primary process, which holds the cluster state, had the entry. Package purge
// serves the call.
func (p *Replicator) propagateCachePurge(purge lb.Purge) (found bool) {
	if p.callPrimary("/purge", purge, &found, purge.Explicit) == rolePrimary {
		p.broadcastPurge(purge)
	}
	return found
}

// ApplyPurge purges the cache in this process, which must be the primary, and in its replicas.
func (p *Replicator) ApplyPurge(purge lb.Purge) (found bool, err error) {
	found, err = p.Balancer.ApplyPurge(purge)
	p.broadcastPurge(purge)
	return found, err
}

// broadcastPurge queues a cache purge for all replica processes. It waits for them only if a client explicitly
// requested the purge; an implicit invalidation is sent with the next heartbeat.
func (p *Replicator) broadcastPurge(purge lb.Purge) {
	p.mu.Lock()
	for _, f := range p.replicas {
		if len(f.pendingPurges) < maxPendingPurges {
			f.pendingPurges = append(f.pendingPurges, purge)
		}
	}
	p.mu.Unlock()
	if purge.Explicit {
		p.WaitForReplicas()
	}
}
