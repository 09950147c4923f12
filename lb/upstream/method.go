package upstream

import (
	"math/rand/v2"

	"github.com/weir-lb/weir/config"
)

// method is a load balancing algorithm over one group. Its functions are called with the upstream's lock held or before
// the pool is in use.
type method interface {
	// prepare precomputes the method's state for g. before is the group that g replaces, or nil.
	prepare(g, before *group)
	// pick returns the index of a peer that can take the request at second now, or -1. It updates weights but does not
	// count the request.
	pick(g *group, a *PickArgs, now int64) int
}

// newMethod returns the method for a directive; see config/method.go.
func newMethod(m *config.Method, src rand.Source) method {
	switch m.Kind {
	case config.LeastConn:
		return leastConn{}
	case config.IPHash:
		return ipHash{}
	case config.Hash:
		return newHash(m)
	case config.Random:
		return newRandom(m, src)
	case config.LeastTime:
		return leastTime{measure: m.Time, inflight: m.Inflight}
	}
	return roundRobin{}
}

// maxRounds limits the retries of a hash or random method, across all attempts of a request, before it falls back to
// round robin.
const maxRounds = 20
