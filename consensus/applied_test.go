package consensus

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// publishStates produces a state every 10 ms for four seconds, on a node whose OnStateChange takes 50 ms. It calls await for
// each state, and returns the number of states published and the longest await.
func publishStates(t *testing.T, await func(c *Consensus, index uint64)) (published int, maxWait time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	last := uint64(0)
	c := &Consensus{appliedState: newAppliedState(), ctx: ctx, opts: Options{OnStateChange: func(s *state.State) {
		time.Sleep(50 * time.Millisecond) // synctest fake time
		published = published + 1
		last = s.Index()
	}}}
	go c.publishLoop()
	for index := range uint64(400) {
		time.Sleep(10 * time.Millisecond)
		next, _ := c.State().Apply(state.Command{}, index+1, time.Now())
		c.appliedState.update(next)
		began := time.Now()
		await(c, index+1)
		maxWait = max(maxWait, time.Since(began))
	}
	time.Sleep(time.Second)
	synctest.Wait()
	if last != 400 {
		t.Errorf("last published index = %d, want 400", last)
	}
	cancel()
	synctest.Wait()
	return published, maxWait
}

// A waiter waits at most for the OnStateChange call in progress and for that of its own state.
func TestWaitIndexLatencyIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		published, maxWait := publishStates(t, func(c *Consensus, index uint64) {
			if err := c.WaitIndex(c.ctx, index); err != nil {
				t.Error(err)
			}
		})
		if published != 400 || maxWait > 100*time.Millisecond {
			t.Errorf("published %d of 400 states, longest wait %v", published, maxWait)
		}
	})
}
