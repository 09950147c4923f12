package connpool

import "github.com/weir-lb/weir/internal/worklist"

// Sweeper sweeps the pools that have connections to check. The others cost it nothing. The zero value is ready to use.
type Sweeper struct {
	pools worklist.List[*ConnPool]
}

// Sweep calls ConnPool.Sweep for the pools whose Sweeper is s. It is called about once a second.
func (s *Sweeper) Sweep() {
	s.pools.Filter(func(g *ConnPool) bool {
		g.Sweep()
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.numIdle+len(g.http2Conns) > 0
	})
}

// scheduleSweep tells the pool's Sweeper, if it has one, that it has gained a connection to check.
func (g *ConnPool) scheduleSweep() {
	if g.Sweeper != nil {
		g.Sweeper.pools.Add(g, &g.sweepFlag)
	}
}
