package upstream

import "math/rand/v2"

// DryRun returns a private copy of the pool with the current load, failures and round-robin position. The copy picks
// the peer that p would pick next, without affecting p.
func (p *Pool) DryRun() *Pool {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	next := *p
	next.shared = &sharedState{nextRampUp: p.shared.nextRampUp}
	next.method = newMethod(&p.methodConfig, rand.NewPCG(rand.Uint64(), rand.Uint64()))
	next.primary = p.primary.deepCopy(next.shared)
	if p.backup != nil {
		next.backup = p.backup.deepCopy(next.shared)
	}
	return &next
}

// deepCopy returns a copy of g with its own peer records. The lock must be held.
func (g *group) deepCopy(s *sharedState) *group {
	next, n := g.clone(), len(g.peers)
	next.records, next.rr, next.inflight = make([]*peerRecord, n), make([]*rrState, n), make([]*inflightStats, n)
	next.loads = newLoadCache(g.loads.loader, next.rr)
	next.loads.active = true
	for i, old := range g.records {
		h, t, f := *old.hot, *old.rr, *old.inflight
		t.current = old.loads.ranks.current(int(old.index))
		r := &peerRecord{hot: &h, rr: &t, inflight: &f, loads: next.loads, index: int32(i),
			identity: old.identity, accessed: old.accessed, slowStartAt: old.slowStartAt, suspectedAt: old.suspectedAt, times: old.times}
		next.records[i], next.rr[i], next.inflight[i] = r, &t, &f
		next.slots[i].hot, next.peers[i].record, next.peers[i].shared = &h, r, s
	}
	return next
}
