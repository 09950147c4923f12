package upstream

import "math/rand/v2"

// DryRun returns a private copy of the pool with the current load, failures and round-robin position. It picks the peer
// that p would pick next, and leaves no trace in p.
func (p *Pool) DryRun() *Pool {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	next := *p
	next.shared = &shared{grows: p.shared.grows}
	next.method = newMethod(&p.how, rand.NewPCG(rand.Uint64(), rand.Uint64()))
	next.primary = p.primary.detached(next.shared)
	if p.backup != nil {
		next.backup = p.backup.detached(next.shared)
	}
	return &next
}

// detached returns a copy of g whose peers have records of their own. The lock is held.
func (g *group) detached(s *shared) *group {
	next, n := g.copied(), len(g.peers)
	next.records, next.turns, next.ages = make([]*peerRecord, n), make([]*turn, n), make([]*inflight, n)
	next.loads = newLoads(g.loads.of, next.turns)
	next.loads.told = true
	for i, old := range g.records {
		h, t, f := *old.hot, *old.turn, *old.inflight
		t.current = old.loads.ranks.current(int(old.at))
		r := &peerRecord{hot: &h, turn: &t, inflight: &f, loads: next.loads, at: int32(i),
			identity: old.identity, accessed: old.accessed, usable: old.usable, doubted: old.doubted, times: old.times}
		next.records[i], next.turns[i], next.ages[i] = r, &t, &f
		next.slots[i].hot, next.peers[i].record, next.peers[i].shared = &h, r, s
	}
	return next
}
