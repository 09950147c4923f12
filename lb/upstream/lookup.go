package upstream

import "sync/atomic"

// peerIndex finds a group's peers by ID. It is built on the first sticky request: many upstreams have none, and a large
// upstream whose servers change one at a time would otherwise rebuild it on every change.
type peerIndex struct {
	sids atomic.Pointer[map[string]int32]   // first peer with each sticky ID
	ids  atomic.Pointer[map[ServerID]int32] // first peer with each stable ID
}

// bySID returns the peer indexes by sticky ID.
func (g *group) bySID() map[string]int32 {
	return lazyIndex(g, &g.lookup.sids, func(p *Peer) string { return p.SID })
}

// byID returns the peer indexes by stable ID.
func (g *group) byID() map[ServerID]int32 {
	return lazyIndex(g, &g.lookup.ids, func(p *Peer) ServerID { return p.ID })
}

// lazyIndex returns the map stored in at, building it if needed. Concurrent builds are harmless.
func lazyIndex[K comparable](g *group, at *atomic.Pointer[map[K]int32], key func(*Peer) K) map[K]int32 {
	if m := at.Load(); m != nil {
		return *m
	}
	m := make(map[K]int32, len(g.peers))
	for i := range g.peers {
		if _, taken := m[key(&g.peers[i])]; !taken {
			m[key(&g.peers[i])] = int32(i)
		}
	}
	at.Store(&m)
	return m
}

// prebuildIndexes builds the indexes that requests used in the previous group.
func (g *group) prebuildIndexes(before *group) {
	if before.lookup.sids.Load() != nil {
		g.bySID()
	}
	if before.lookup.ids.Load() != nil {
		g.byID()
	}
}
