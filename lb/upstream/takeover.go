package upstream

// previousPeerRecords returns the records of the pool that p replaces, by identity.
func (p *Pool) previousPeerRecords() map[peerIdentity]*peerRecord {
	switch {
	case p.previousPool == nil:
		return nil
	case p.previousPool.previousPool != nil: // The previous pool was never activated, so activeRecords does not describe it.
		return p.previousPool.recordsByIdentity()
	case p.shared.activeRecords == nil:
		p.shared.activeRecords = p.previousPool.recordsByIdentity()
	}
	return p.shared.activeRecords
}

// recordsByIdentity returns the records of p by identity.
func (p *Pool) recordsByIdentity() map[peerIdentity]*peerRecord {
	m := make(map[peerIdentity]*peerRecord, len(p.primary.records))
	for _, r := range p.records() {
		m[r.identity] = r
	}
	return m
}

// updateRecordIndex updates activeRecords, the upstream's peer records by identity, to match p. If p was built from the
// previous pool, retired lists the removed peers. The lock must be held unless p is not in use yet.
func (p *Pool) updateRecordIndex(retired ...*Peer) {
	if p.previousPool == nil {
		p.shared.activeRecords = nil // Leave activeRecords to be built on first use, because most upstreams never need it.
	} else {
		for _, peer := range retired {
			delete(p.shared.activeRecords, peer.record.identity)
		}
		for _, r := range p.addedPeerRecords {
			p.shared.activeRecords[r.identity] = r
		}
	}
	p.shared.hasDuplicateServerLines = p.hasDuplicateServerLines
	p.previousPool = nil
	p.addedPeerRecords = nil
	p.onlyAppendsPeers = false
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
	var former []*Peer
	for _, g := range old.groups() {
		if p.onlyAppendsPeers && p.previousPool == old {
			break // no peer was removed or reweighted
		}
		for i, r := range g.records {
			next := p.peerOfRecord(r)
			if next == nil || next.ID != g.peers[i].ID {
				former = append(former, &g.peers[i])
			}
			if next == nil {
				g.peers[i].retire()
				retired = append(retired, &g.peers[i])
			} else if s := next.pickState; s.weight != g.pickStates[i].weight {
				*r.rrState = rrState{effectiveWeight: s.weight, weight: s.weight}
			}
		}
	}
	if p.previousPool != old {
		p.previousPool = nil
	}
	p.updateRecordIndex(retired...)
	p.rememberStickyIDs(retired)
	old.rememberFormerIDs(former)
	return retired
}

// peerOfRecord returns the peer with record r in the active pool p, or nil.
func (p *Pool) peerOfRecord(r *peerRecord) *Peer {
	for _, g := range p.groups() {
		if r.loadCache == g.loadCache {
			return &g.peers[r.indexInGroup]
		}
	}
	return nil
}

// activate links each peer record to p's load cache, so that a change in the peer's load invalidates that cache.
func (p *Pool) activate() {
	for _, g := range p.groups() {
		g.loadCache.inActivePool = true
		g.loadCache.invalidateAll()
		for i, r := range g.records {
			r.loadCache = g.loadCache
			r.indexInGroup = int32(i)
		}
	}
}

// deactivate marks p as replaced: changes in its peers' loads no longer invalidate its load caches.
func (p *Pool) deactivate() {
	for _, g := range p.groups() {
		g.restoreWeights()
		g.loadCache.invalidateAll()
		g.loadCache.inActivePool = false
	}
	if p.shared.nextSlowStartStep != timeNever {
		p.shared.nextSlowStartStep = 0 // make the next active pool update the slow-start weights at its first pick
	}
}

// Retire marks all peers of a removed upstream as retired and returns them.
func (p *Pool) Retire() []*Peer {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.shared.endSharedLoad()
	all := p.Peers()
	for _, peer := range all {
		peer.retire()
	}
	p.rememberFormerIDs(all)
	return all
}

// retire marks p as removed. While p has active requests, it is counted in numRemovedPeersInUse.
func (p *Peer) retire() {
	p.record.getsNoTraffic.Store(true)
	if !p.record.retired.Swap(true) && p.pickState.hotState.activeConns > 0 {
		p.poolState.numRemovedPeersInUse++
	}
}
