package upstream

import (
	"math"
	"slices"
)

// weightedLoad returns load relative to the weight of s, as an exactly comparable integer. If all weights are equal, it
// is load itself. Otherwise it encodes the quotient; distinct quotients stay distinct while load times weight is below
// 2^52.
func (g *group) weightedLoad(s *slot, load int64) int64 {
	if g.equalWeights {
		return load
	}
	return orderedQuotient(load, s.weight)
}

// orderedQuotient returns load/weight as an integer with the same ordering, using the bits of the non-negative float.
func orderedQuotient(load int64, weight int32) int64 {
	return int64(math.Float64bits(float64(load) / float64(weight)))
}

// leastLoaded returns the index of the peer with the lowest weighted load, or -1 if none is available. Ties are broken
// by round robin.
//
// drift reproduces how nginx's least_time finds ties: it compares the first peer's load with the weight of the current
// leader, which changes the picks if weights differ.
func (g *group) leastLoaded(a *PickArgs, drift bool) int {
	l := g.loads
	l.update(g, a)
	if l.ranked {
		return l.ranks.leastLoaded(l.values)
	}
	least := l.least()
	if least == unavailable {
		return -1
	}
	if drift && !g.equalWeights {
		best := slices.Index(l.values, least)
		if !slices.Contains(l.values[best+1:], least) {
			return best
		}
		return g.breakTieWithDrift(best)
	}
	equal := l.indexesOf(least)
	if len(equal) == 1 {
		return int(equal[0])
	}
	best, total := g.advanceAmong(equal)
	g.rr[best].current -= total
	return best
}

// breakTieWithDrift runs one round-robin step over the peers from index first on that tie with it, and returns the
// winner.
func (g *group) breakTieWithDrift(first int) int {
	turns := g.rr[first:]
	loads := g.loads.values[first:][:len(turns)]
	equal := loads[0]
	load := int64(math.Round(math.Float64frombits(uint64(equal)) * float64(turns[0].weight))) // unweighted
	best, lead, total := 0, int64(math.MinInt64), int64(0)
	for i, t := range turns {
		if loads[i] != equal {
			continue
		}
		weight, current := t.advance()
		total += weight
		if current > lead {
			best, lead = i, current
			equal = orderedQuotient(load, g.slots[first+i].weight)
		}
	}
	turns[best].current -= total
	return first + best
}
