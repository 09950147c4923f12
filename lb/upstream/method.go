package upstream

import (
	"math/rand/v2"

	"github.com/weir-lb/weir/config"
)

// balancingMethod is a load balancing algorithm that picks among a pool's primary or backup peers. Its functions are
// called with the upstream's lock held or before the pool is in use.
type balancingMethod interface {
	// prepare precomputes the method's state for g. before is the group that g replaces, or nil.
	prepare(g, before *peerGroup)
	// pick returns the index of a peer that can take the request, or -1; now is in seconds. It updates round-robin
	// weights but does not count the request as active.
	pick(g *peerGroup, a *PickArgs, now int64) int
}

// newMethod returns the method for a directive; see config/method.go.
func newMethod(m *config.BalancingMethod, src rand.Source) balancingMethod {
	switch m.Kind {
	case config.LeastConn:
		return leastConn{}
	case config.IPHash:
		return ipHash{}
	case config.Hash:
		if m.Consistent {
			return consistentHash{scaleRing: m.ScaleRing, byAddress: m.Mapping == config.HashByAddress}
		}
		return keyHash{}
	case config.Random:
		if m.Two {
			return randomTwo{rng: rand.New(src), metric: m.Time}
		}
		return random{rng: rand.New(src)}
	case config.LeastTime:
		return leastTime{metric: m.Time, countInflight: m.Inflight}
	}
	return roundRobin{}
}

// maxPickRetries limits the retries of a hash or random method, across all attempts of a request, before it falls back to
// round robin.
const maxPickRetries = 20
