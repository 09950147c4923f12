package upstream

// leastConn picks the peer with the fewest active requests relative to its weight. Ties are broken by round robin.
type leastConn struct{}

func (leastConn) prepare(g, _ *peerGroup) { g.loadCache.calculator = leastConn{} }

func (leastConn) pick(g *peerGroup, a *PickArgs, now int64) int {
	if i := g.pickSticky(a, now); i >= 0 {
		return i
	}
	return g.leastLoaded(a, false)
}

func (leastConn) load(g *peerGroup, i int, at int64) (load, until int64) {
	s := &g.pickStates[i]
	load, until = s.zeroLoadIfAvailable(at)
	if load == unavailablePeerLoad {
		return load, until
	}
	return g.weightedLoad(s, s.hotState.requests()), timeNever
}
