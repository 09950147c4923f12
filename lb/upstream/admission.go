package upstream

// peerStateFunc returns a peer's admin state and health status.
type peerStateFunc func(*Peer) (AdminState, HealthStatus)

// applyStates sets which requests each peer admits, using stateOf unless it is nil. It must be called before p is in
// use.
func (p *Pool) applyStates(stateOf peerStateFunc) {
	p.tries = 0
	for _, g := range p.groups() {
		for i := range g.peers {
			peer := &g.peers[i]
			if stateOf != nil {
				peer.inputs.Admin, peer.inputs.Health = stateOf(peer)
			}
			peer.admit = admissionOf(Combine(peer.inputs))
			peer.slot.capacity = 0
			if peer.admit == admitAll {
				peer.slot.capacity = peer.maxConns
			}
			if peer.admit != admitNone {
				p.tries++
			}
		}
	}
}

// replaceWithStates returns a pool with the same peers but new states, which takes over from p. It shares all immutable
// data with p, so a health change costs little more than copying what picking reads.
func (p *Pool) replaceWithStates(stateOf peerStateFunc) *Pool {
	next := *p
	p.shared.mu.Lock()
	p.deactivate()
	next.primary = p.primary.clone()
	if p.backup != nil {
		next.backup = p.backup.clone()
	}
	next.activate()
	p.shared.mu.Unlock()
	next.applyStates(stateOf)
	return &next
}

// clone returns an inactive copy of g with its own slots, peers and load cache.
func (g *group) clone() *group {
	next := *g
	next.slots = append([]slot(nil), g.slots...)
	next.peers = append([]Peer(nil), g.peers...)
	next.loads = newLoadCache(g.loads.loader, g.rr)
	for i := range next.peers {
		next.peers[i].slot = &next.slots[i]
	}
	return &next
}
