package upstream

// sharedPrefixLen returns the number of servers p was built from if they are a prefix of servers in the same backing
// array, and 0 otherwise.
func (p *Pool) sharedPrefixLen(servers []Server) int {
	if p == nil || len(p.lines) == 0 || len(servers) < len(p.lines) || &servers[0] != &p.lines[0] {
		return 0
	}
	return len(p.lines)
}

// extend is the fast path for appended servers: it copies the previous pool's peers and adds the new ones. It reports
// whether that was possible.
func (p *Pool) extend(cfg *Config, same int) bool {
	base, more, total := p.base, cfg.Servers[same:], 0
	for i := range more {
		if total += len(more[i].Addrs); more[i].Backup {
			return false
		}
	}
	if base.base != nil || base.hasSlowStart || p.shared.hasDuplicates { // slow-start weights may only be read under the lock
		return false
	}
	b := &groupBuilder{cfg: cfg, known: p.knownRecords(), newRecord: newRecordAllocator(total, false), seen: map[peerIdentity]int{}}
	p.primary = base.primary.copyWithSpace(total)
	n := len(base.primary.peers)
	for i := range more {
		for _, addr := range more[i].Addrs {
			p.primary.initPeer(n, cfg.Key, &more[i], peerSource{addr, nil})
			b.attachRecord(p.primary, n, &more[i], nil)
			n++
		}
	}
	if b.hasDuplicates || len(b.added) < total { // one of the servers already exists
		return false
	}
	if base.backup != nil {
		p.backup = base.backup.clone()
	}
	p.added, p.appendOnly = b.added, true
	return true
}

// copyWithSpace returns a copy of g with space for more peers at the end.
func (g *group) copyWithSpace(more int) *group {
	n := len(g.peers) + more
	next := &group{
		slots: resizedCopy(g.slots, n), peers: resizedCopy(g.peers, n), records: resizedCopy(g.records, n), rr: resizedCopy(g.rr, n), inflight: resizedCopy(g.inflight, n),
		lookup: &peerIndex{}, totalWeight: g.totalWeight, equalWeights: g.equalWeights, scale: g.scale,
	}
	next.loads = newLoadCache(roundRobin{}, next.rr)
	for i := range g.peers {
		next.peers[i].slot = &next.slots[i]
	}
	return next
}

// resizedCopy returns a copy of list with length n.
func resizedCopy[T any](list []T, n int) []T {
	next := make([]T, n)
	copy(next, list)
	return next
}
