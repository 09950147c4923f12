package upstream

import (
	"math"
	"slices"
)

// weightedLoad returns load relative to the weight of s, as an exactly comparable integer. If all weights are equal, it
// is load itself. Otherwise it encodes the quotient; distinct quotients stay distinct while load times weight is below
// 2^52.
func (g *peerGroup) weightedLoad(s *peerPickState, load int64) int64 {
	if g.equalWeights {
		return load
	}
	return sortableLoadPerWeight(load, s.weight)
}

// sortableLoadPerWeight returns load/weight as an integer with the same ordering, using the bits of the non-negative float.
func sortableLoadPerWeight(load int64, weight int32) int64 {
	return int64(math.Float64bits(float64(load) / float64(weight)))
}

// leastLoaded returns the index of the peer with the lowest weighted load, or -1 if none is available. Ties are broken
// by round robin.
//
// drift reproduces a quirk of nginx's least_time: while looking for ties, it divides the first tied peer's load by the
// weight of the round-robin leader so far, not by that peer's own. This matters only if weights differ.
func (g *peerGroup) leastLoaded(a *PickArgs, drift bool) int {
	l := g.loadCache
	l.update(g, a)
	if l.usesLoadIndex {
		return l.loadIndex.leastLoaded(l.peerLoads)
	}
	least := l.minLoad()
	if least == unavailablePeerLoad {
		return -1
	}
	if drift && !g.equalWeights {
		best := slices.Index(l.peerLoads, least)
		if !slices.Contains(l.peerLoads[best+1:], least) {
			return best
		}
		return g.breakLeastTimeTie(best)
	}
	equal := l.peersWithLoad(least)
	if len(equal) == 1 {
		return int(equal[0])
	}
	best, total := g.advanceRoundRobinAmong(equal)
	g.rrStates[best].currentWeight -= total
	return best
}

// breakLeastTimeTie runs one round-robin step over the peer at index first and the later peers whose load ties with it,
// and returns the winner.
func (g *peerGroup) breakLeastTimeTie(first int) int {
	states := g.rrStates[first:]
	loads := g.loadCache.peerLoads[first:][:len(states)]
	equal := loads[0]
	// equal holds the float bits of load/weight, so multiplying by the weight recovers the unweighted load.
	load := int64(math.Round(math.Float64frombits(uint64(equal)) * float64(states[0].weight)))
	best := 0
	lead := int64(math.MinInt64)
	total := int64(0)
	for i, t := range states {
		if loads[i] != equal {
			continue
		}
		weight, current := t.advance()
		total += weight
		if current > lead {
			best = i
			lead = current
			equal = sortableLoadPerWeight(load, g.pickStates[first+i].weight)
		}
	}
	states[best].currentWeight -= total
	return first + best
}
