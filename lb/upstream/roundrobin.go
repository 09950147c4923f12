package upstream

import "math"

// roundRobin is nginx's smooth weighted round robin. On every pick, each available peer's current weight grows by its
// effective weight, and the highest one wins and is reduced by the total. Weights 5, 1, 1 give a a b a c a a.
type roundRobin struct{}

func (roundRobin) prepare(_, _ *peerGroup) {}

func (roundRobin) pick(g *peerGroup, a *PickArgs, now int64) int {
	bound := g.pickSticky(a, now)
	if bound >= 0 {
		// Charge a sticky request to its peer as a round-robin pick, so that a peer with many sticky requests gets
		// fewer others. Skip that if the peer's weight is still low from its last pick, or a run of sticky requests
		// could keep all other requests from it for a long time.
		if g.loadCache.loadIndex.currentWeight(bound) <= int64(g.pickStates[bound].weight)-g.totalWeight {
			return bound
		}
	}
	best, total := g.advanceRoundRobin(a)
	if bound >= 0 {
		best = bound
	}
	if best >= 0 {
		g.loadCache.loadIndex.subtractWeight(best, total)
	}
	return best
}

// load implements loadCalculator. The load is either 0 or unavailablePeerLoad.
func (roundRobin) load(g *peerGroup, i int, at int64) (load, until int64) {
	return g.pickStates[i].zeroLoadIfAvailable(at)
}

// rrState is a peer's round-robin state, guarded by the upstream's lock.
type rrState struct {
	currentWeight   int64 // smooth round robin's running weight; stale while the peer is in a peerLoadIndex, which then holds the value
	effectiveWeight int32 // the configured weight, lowered by failures
	weight          int32 // the peer's full weight in the active pool
}

// advanceRoundRobin runs one round-robin step over all peers that can take the request. It returns the winner, or -1, and the
// total weight to subtract from it.
func (g *peerGroup) advanceRoundRobin(a *PickArgs) (best int, total int64) {
	l := g.loadCache
	l.update(g, a)
	if l.usesLoadIndex { // In a large group, the load index gives the same result without a scan.
		return l.loadIndex.advanceRoundRobin(0, l.peerLoads)
	}
	if l.numUnavailable > 0 {
		return g.advanceRoundRobinAmong(l.peersWithLoad(0))
	}
	best = -1
	lead := int64(math.MinInt64)
	for i, t := range g.rrStates {
		weight, current := t.advance()
		total += weight
		if current > lead {
			best = i
			lead = current
		}
	}
	return best, total
}

// advanceRoundRobinAmong is like advanceRoundRobin but considers only the given peer indexes.
func (g *peerGroup) advanceRoundRobinAmong(members []int32) (best int, total int64) {
	best = -1
	lead := int64(math.MinInt64)
	states := g.rrStates
	for _, i := range members {
		weight, current := states[i].advance()
		total += weight
		if current > lead {
			best = int(i)
			lead = current
		}
	}
	return best, total
}

// advance adds the peer's effective weight to its current round-robin weight and returns both. An effective weight
// lowered by failures recovers by one on each call.
func (t *rrState) advance() (weight, current int64) {
	w := t.effectiveWeight
	current = t.currentWeight + int64(w)
	t.currentWeight = current
	if w != t.weight {
		t.restoreWeight()
	}
	return int64(w), current
}

// restoreWeight raises the effective weight by one, up to the full weight.
func (t *rrState) restoreWeight() { t.effectiveWeight = min(t.effectiveWeight+1, t.weight) }
