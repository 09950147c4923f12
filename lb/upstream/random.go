package upstream

import (
	"math/rand/v2"

	"github.com/weir-lb/weir/config"
)

func newRandom(m *config.Method, src rand.Source) method {
	if m.Two {
		return randomTwo{rng: rand.New(src), measure: m.Time}
	}
	return random{rng: rand.New(src)}
}

// random picks peers randomly, in proportion to their weights.
type random struct {
	rng *rand.Rand
}

func (random) prepare(g, _ *group) { g.table = newWeightRanges(g) }

func (m random) pick(g *group, a *PickArgs, now int64) int {
	if a.rounds > maxRounds || len(g.slots) < 2 {
		return roundRobin{}.pick(g, a, now)
	}
	if i := g.pickBound(a, now); i >= 0 {
		return i
	}
	for {
		i := g.table.(weightRanges).find(m.rng.Int64N(g.totalWeight))
		if s := &g.slots[i]; !a.tried.has(i) && s.isAvailable(s.hot, now) {
			return i
		}
		if a.rounds++; a.rounds > maxRounds {
			return roundRobin{}.pick(g, a, now)
		}
	}
}

// randomTwo draws two distinct peers and picks the less loaded one (power of two choices). This balances nearly as well
// as comparing all peers and avoids herding.
type randomTwo struct {
	rng     *rand.Rand
	measure config.TimeKind // TimeNone compares active requests
}

func (randomTwo) prepare(g, _ *group) { g.table = newWeightRanges(g) }

func (m randomTwo) pick(g *group, a *PickArgs, now int64) int {
	if a.rounds > maxRounds || len(g.slots) < 2 {
		return roundRobin{}.pick(g, a, now)
	}
	if i := g.pickBound(a, now); i >= 0 {
		return i
	}
	first := -1
	for {
		i := g.table.(weightRanges).find(m.rng.Int64N(g.totalWeight))
		if s := &g.slots[i]; i != first && !a.tried.has(i) && s.isAvailable(s.hot, now) {
			if first >= 0 {
				return m.better(g, first, i, now)
			}
			first = i
		}
		// There may be no second peer. The first one then remains a candidate for round robin.
		if a.rounds++; a.rounds > maxRounds {
			return roundRobin{}.pick(g, a, now)
		}
	}
}

// better returns the index with the lower weighted load, or j on a tie.
func (m randomTwo) better(g *group, i, j int, now int64) int {
	if m.load(g, j, now)*int64(g.slots[i].weight) > m.load(g, i, now)*int64(g.slots[j].weight) {
		return i
	}
	return j
}

func (m randomTwo) load(g *group, i int, now int64) int64 {
	s := &g.slots[i]
	conns := int64(s.hot.conns)
	if m.measure == config.TimeNone {
		return conns
	}
	return leastTime{measure: m.measure}.bucket(s, g.records[i], now) * (1 + conns)
}
