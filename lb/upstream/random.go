package upstream

import (
	"math/rand/v2"

	"github.com/weir-lb/weir/config"
)

// random picks peers randomly, in proportion to their weights.
type random struct {
	rng *rand.Rand
}

func (random) prepare(g, _ *peerGroup) { g.methodState = newCumulativeWeights(g) }

func (m random) pick(g *peerGroup, a *PickArgs, now int64) int {
	if a.pickRetries > maxPickRetries || len(g.pickStates) < 2 {
		return roundRobin{}.pick(g, a, now)
	}
	if i := g.pickSticky(a, now); i >= 0 {
		return i
	}
	table := g.methodState.(cumulativeWeights)
	for {
		i := table.findPeerIndex(m.rng.Int64N(table.total()))
		if s := &g.pickStates[i]; !a.triedPeers.has(i) && s.isAvailable(s.hotState, now) {
			return i
		}
		a.pickRetries++
		if a.pickRetries > maxPickRetries {
			return roundRobin{}.pick(g, a, now)
		}
	}
}

// randomTwo draws two distinct peers and picks the less loaded one (power of two choices). This balances nearly as well
// as comparing all peers and avoids herding.
type randomTwo struct {
	rng    *rand.Rand
	metric config.LeastTimeMetric // the response time that is compared; with LeastTimeNone, active requests are compared instead
}

func (randomTwo) prepare(g, _ *peerGroup) { g.methodState = newCumulativeWeights(g) }

func (m randomTwo) pick(g *peerGroup, a *PickArgs, now int64) int {
	if a.pickRetries > maxPickRetries || len(g.pickStates) < 2 {
		return roundRobin{}.pick(g, a, now)
	}
	if i := g.pickSticky(a, now); i >= 0 {
		return i
	}
	first := -1
	table := g.methodState.(cumulativeWeights)
	for {
		i := table.findPeerIndex(m.rng.Int64N(table.total()))
		if s := &g.pickStates[i]; i != first && !a.triedPeers.has(i) && s.isAvailable(s.hotState, now) {
			if first >= 0 {
				return m.lessLoaded(g, first, i, now)
			}
			first = i
		}
		// Limit the random draws: if only one peer is available, a second distinct one is never found. The round-robin
		// fallback can still pick that peer.
		a.pickRetries++
		if a.pickRetries > maxPickRetries {
			return roundRobin{}.pick(g, a, now)
		}
	}
}

// lessLoaded returns the index with the lower weighted load, or j on a tie.
func (m randomTwo) lessLoaded(g *peerGroup, i, j int, now int64) int {
	if m.load(g, j, now)*int64(g.pickStates[i].weight) > m.load(g, i, now)*int64(g.pickStates[j].weight) {
		return i
	}
	return j
}

func (m randomTwo) load(g *peerGroup, i int, now int64) int64 {
	s := &g.pickStates[i]
	conns := s.hotState.requests()
	if m.metric == config.LeastTimeNone {
		return conns
	}
	return roundLatencyToBucket(leastTime{metric: m.metric}.decayedAvgLatency(s, g.records[i], now)) * (1 + conns)
}
