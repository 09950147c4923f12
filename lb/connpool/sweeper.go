package connpool

import "github.com/weir-lb/weir/lb/internal/worklist"

// Sweeper sweeps the pools that have connections to check. The others cost it nothing. The zero value is ready to use.
type Sweeper struct {
	pools       worklist.List[*ConnPool]
	callsToSkip int
}

// Each idle connection costs a system call per sweep, so many pools are swept less often. That only delays the closing of
// connections: a request never gets one that has expired or that the peer has closed.
const poolsPerSkippedCall, maxSkippedCalls = 200, 9

// Sweep calls ConnPool.Sweep for the pools whose Sweeper is s. One goroutine calls it about once a second.
func (s *Sweeper) Sweep() {
	if s.callsToSkip > 0 {
		s.callsToSkip--
		return
	}
	remaining := s.pools.Filter(func(g *ConnPool) bool {
		g.Sweep()
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.numIdle+len(g.http2Conns) > 0
	})
	s.callsToSkip = min(len(remaining)/poolsPerSkippedCall, maxSkippedCalls)
}

// scheduleSweep tells the pool's Sweeper, if it has one, that it has gained a connection to check.
func (g *ConnPool) scheduleSweep() {
	if g.Sweeper != nil {
		g.Sweeper.pools.Add(g, &g.sweepFlag)
	}
}
