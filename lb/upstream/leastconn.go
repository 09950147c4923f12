package upstream

// leastConn picks the peer with the fewest active requests relative to its weight. Ties are broken by round robin.
type leastConn struct{}

func (leastConn) prepare(g, _ *group) { g.loads.loader = leastConn{} }

func (leastConn) pick(g *group, a *PickArgs, now int64) int {
	if i := g.pickBound(a, now); i >= 0 {
		return i
	}
	return g.leastLoaded(a, false)
}

// load implements loader.
func (leastConn) load(g *group, i int, at int64) (load, until int64) {
	s := &g.slots[i]
	if load, until = s.availability(at); load == unavailable {
		return load, until
	}
	return g.weightedLoad(s, int64(s.hot.conns)), never
}
