package vip

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"
)

// slowKeeper is a ConnectionKeeper whose successor needs longer than a lease.
type slowKeeper struct {
	results chan bool // whether a call has kept the connections
}

const slowKeepDuration = 2 * vipLeaseDuration

func (k slowKeeper) CanKeep(netip.Addr) bool  { return true }
func (k slowKeeper) SetAssigned([]netip.Addr) {}
func (k slowKeeper) SetHolding(Holding)       {}

func (k slowKeeper) Keep(ctx context.Context, successors map[netip.Addr]string) (kept []netip.Addr) {
	select {
	case <-time.After(slowKeepDuration):
		kept = slices.Collect(maps.Keys(successors))
	case <-ctx.Done():
	}
	k.results <- len(kept) > 0
	return kept
}

// drainWithSlowKeeper restarts the holder with a slowKeeper, and drains it.
func (s *simNetwork) drainWithSlowKeeper() (holder *simHost, keeper slowKeeper) {
	s.expect("beginning", 10*time.Second, gapDead, 0)
	holder = s.holder()
	keeper = slowKeeper{results: make(chan bool, 1)}
	if _, err := holder.agent.HandOver(time.Second); err != nil {
		s.t.Fatal(err)
	}
	s.startWith(holder, func(o *Options) { o.ConnectionKeeper = keeper })
	s.expect("restarted", 5*time.Second, 0, 0)
	s.withLock(func() { holder.ready = false })
	holder.agent.Wake()
	return holder, keeper
}

func TestHolderRenewsDuringSlowPreparation(t *testing.T) {
	t.Parallel()
	runSimulation(t, 3, 1, func(s *simNetwork) {
		holder, keeper := s.drainWithSlowKeeper()
		s.expect("preparing", slowKeepDuration-100*time.Millisecond, 0, 0)
		if s.holder() != holder {
			s.t.Error("the address has moved before its connections were safe")
		}
		s.expect("moving", 5*time.Second, 500*time.Millisecond, 0)
		if !<-keeper.results || s.holder() == holder {
			s.t.Error("the address has not moved with its connections")
		}
	})
}

// TestFailureEndsSlowPreparation checks that the agent does not ignore the failure of a node while it waits.
func TestFailureEndsSlowPreparation(t *testing.T) {
	t.Parallel()
	runSimulation(t, 3, 1, func(s *simNetwork) {
		holder, keeper := s.drainWithSlowKeeper()
		time.Sleep(100 * time.Millisecond)
		s.withLock(func() { s.hosts[(slices.Index(s.hosts, holder)+1)%len(s.hosts)].partition = 1 })
		if <-keeper.results {
			s.t.Error("the agent has waited for the whole preparation")
		}
	})
}
