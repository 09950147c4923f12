package upstream

// knownRecords returns the records of p's base pool, by identity.
func (p *Pool) knownRecords() map[peerIdentity]*peerRecord {
	switch {
	case p.base == nil:
		return nil
	case p.base.base != nil: // the base pool was never activated
		return p.base.index()
	case p.shared.known == nil:
		p.shared.known = p.base.index()
	}
	return p.shared.known
}

// index returns the records of p by identity.
func (p *Pool) index() map[peerIdentity]*peerRecord {
	m := make(map[peerIdentity]*peerRecord, len(p.primary.records))
	for _, g := range p.groups() {
		for _, r := range g.records {
			m[r.identity] = r
		}
	}
	return m
}

// updateKnown updates the shared record index to match p. If p was built on the previous pool, retired lists the
// removed peers. The lock must be held unless p is not in use yet.
func (p *Pool) updateKnown(retired ...*Peer) {
	if p.base == nil {
		p.shared.known = nil // most upstreams never need it
	} else {
		for _, peer := range retired {
			delete(p.shared.known, peer.record.identity)
		}
		for _, r := range p.added {
			p.shared.known[r.identity] = r
		}
	}
	p.shared.hasDuplicates = p.hasDuplicates
	p.base, p.added, p.appendOnly = nil, nil, false
}

// TakeOver activates p in place of old. Peers missing from p are marked as retired and returned, so that the caller can
// close their idle connections. Peers whose weight changed start at the full new weight. TakeOver does nothing if old
// is nil. No pool may be built on old or p concurrently.
func (p *Pool) TakeOver(old *Pool) (retired []*Peer) {
	if old == nil || old == p {
		return nil
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	old.deactivate()
	p.activate()
	for _, g := range old.groups() {
		if p.appendOnly && p.base == old {
			break // no peer was removed or reweighted
		}
		for i, r := range g.records {
			s := p.slotOf(r)
			if s == nil {
				g.peers[i].retire()
				retired = append(retired, &g.peers[i])
			} else if s.weight != g.slots[i].weight {
				*r.rr = rrState{effective: s.weight, weight: s.weight}
			}
		}
	}
	if p.base != old {
		p.base = nil
	}
	p.updateKnown(retired...)
	return retired
}

// slotOf returns the slot of record r in the active pool p, or nil.
func (p *Pool) slotOf(r *peerRecord) *slot {
	for _, g := range p.groups() {
		if r.loads == g.loads {
			return &g.slots[r.index]
		}
	}
	return nil
}

// activate directs the peers' load invalidations to p.
func (p *Pool) activate() {
	for _, g := range p.groups() {
		g.loads.active = true
		g.loads.invalidateAll()
		for i, r := range g.records {
			r.loads, r.index = g.loads, int32(i)
		}
	}
}

// deactivate marks p as no longer receiving load invalidations.
func (p *Pool) deactivate() {
	for _, g := range p.groups() {
		g.restoreWeights()
		g.loads.invalidateAll()
		g.loads.active = false
	}
	if p.shared.nextRampUp != never {
		p.shared.nextRampUp = 0 // the next active pool continues the slow start
	}
}

// Retire marks all peers of a removed upstream as retired and returns them.
func (p *Pool) Retire() []*Peer {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	all := p.Peers()
	for _, peer := range all {
		peer.retire()
	}
	return all
}

// retire marks p as retired. It counts as a zombie while it has active requests.
func (p *Peer) retire() {
	if !p.record.retired.Swap(true) && p.slot.hot.conns > 0 {
		p.shared.zombies++
	}
}
