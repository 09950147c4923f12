package connpool

import (
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/internal/worklist"
)

func TestSweeperForgetsPoolWithoutConnections(t *testing.T) {
	t.Parallel()
	var s Sweeper
	empty := &ConnPool{Sweeper: &s}
	empty.scheduleSweep()
	s.Sweep()
	if n := len(s.pools.Items()); n > 0 {
		t.Errorf("%d pools will be swept again", n)
	}
}

func TestManyPoolsAreSweptLessOften(t *testing.T) {
	t.Parallel()
	var s Sweeper
	pools := make([]ConnPool, 2*poolsPerSkippedCall)
	for i := range pools {
		pools[i].Sweeper = &s
		pools[i].numIdle = 1
		pools[i].scheduleSweep()
	}
	s.Sweep()
	for i := range pools {
		pools[i].numIdle = 0
	}
	for call, want := range []int{len(pools), len(pools), 0} {
		s.Sweep()
		if got := len(s.pools.Items()); got != want {
			t.Errorf("call %d: %d pools are left, want %d", call, got, want)
		}
	}
}

func TestRetryBudgetNeedsTicksOnlyWhileInUse(t *testing.T) {
	t.Parallel()
	var inUse worklist.List[*RetryBudget]
	b := NewRetryBudget(config.RetryBudget{Percent: 1}, nil)
	b.InUse = &inUse
	for name, use := range map[string]func(){"request": func() { b.countRequest(nil) }, "denied retry": func() { b.reserveRetry() }} {
		use()
		ticks := 0
		for ticks <= budgetWindowSeconds && len(inUse.Items()) > 0 {
			ticks++
			inUse.Filter(func(b *RetryBudget) bool {
				b.Tick()
				return !b.IsIdle()
			})
		}
		if ticks != budgetWindowSeconds || b.IsExhausted() {
			t.Errorf("%s: idle after %d ticks, exhausted is %t", name, ticks, b.IsExhausted())
		}
	}
}
