package upstream

import "math"

// roundRobin is nginx's smooth weighted round robin. On every pick, each available peer's current weight grows by its
// effective weight, and the highest one wins and is reduced by the total. Weights 5, 1, 1 give a a b a c a a.
type roundRobin struct{}

func (roundRobin) prepare(_, _ *group) {}

func (roundRobin) pick(g *group, a *PickArgs, now int64) int {
	bound := g.pickBound(a, now)
	if bound >= 0 {
		// A sticky request counts as a round-robin pick, so that a peer with many of them gets fewer other requests.
		// Only one in a row counts, or the peer could starve afterwards.
		if g.loads.ranks.current(bound) <= int64(g.slots[bound].weight)-g.totalWeight {
			return bound
		}
	}
	best, total := g.advance(a)
	if bound >= 0 {
		best = bound
	}
	if best >= 0 {
		g.loads.ranks.subtractWeight(best, total)
	}
	return best
}

// load implements loader. The load is either 0 or unavailable.
func (roundRobin) load(g *group, i int, at int64) (load, until int64) {
	return g.slots[i].availability(at)
}

// rrState is a peer's round-robin state, guarded by the upstream's lock.
type rrState struct {
	current   int64 // current weight; held by rankIndex instead while the peer is ranked
	effective int32 // effective weight, lowered by failures
	weight    int32 // weight of its slot in the active pool
}

// advance runs one round-robin step over all peers that can take the request. It returns the winner, or -1, and the
// total weight to subtract from it.
func (g *group) advance(a *PickArgs) (best int, total int64) {
	l := g.loads
	l.update(g, a)
	if l.ranked { // large group: same result without the loop
		return l.ranks.advance(0, l.values)
	}
	if l.numUnavailable > 0 {
		return g.advanceAmong(l.indexesOf(0))
	}
	best = -1
	lead := int64(math.MinInt64)
	for i, t := range g.rr {
		weight, current := t.advance()
		total += weight
		if current > lead {
			best, lead = i, current
		}
	}
	return best, total
}

// advanceAmong is like advance for the given peer indexes.
func (g *group) advanceAmong(members []int32) (best int, total int64) {
	best = -1
	lead := int64(math.MinInt64)
	states := g.rr
	for _, i := range members {
		weight, current := states[i].advance()
		total += weight
		if current > lead {
			best, lead = int(i), current
		}
	}
	return best, total
}

// advance adds the effective weight to the current one and returns both. An
// effective weight lowered by failures recovers by one each time.
func (t *rrState) advance() (weight, current int64) {
	w := t.effective
	current = t.current + int64(w)
	t.current = current
	if w != t.weight {
		t.restoreWeight()
	}
	return int64(w), current
}

// restoreWeight raises the effective weight by one, up to the full weight.
func (t *rrState) restoreWeight() { t.effective = min(t.effective+1, t.weight) }
