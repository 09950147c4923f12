package consensus

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// publishStates produces a state every 10 ms for four seconds, on a node whose OnState takes 50 ms. It calls await for
// each state, and returns the number of states published and the longest await.
func publishStates(t *testing.T, await func(c *Consensus, index uint64)) (published int, maxWait time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	last := uint64(0)
	c := &Consensus{applied: newAppliedState(), ctx: ctx, o: Options{OnState: func(s *State) {
		time.Sleep(50 * time.Millisecond) // synctest fake time
		published, last = published+1, s.index
	}}}
	go c.publishLoop()
	for index := range uint64(400) {
		time.Sleep(10 * time.Millisecond)
		c.applied.update(&State{index: index + 1})
		began := time.Now()
		await(c, index+1)
		maxWait = max(maxWait, time.Since(began))
	}
	time.Sleep(time.Second)
	synctest.Wait()
	if last != 400 {
		t.Errorf("the last state handed on is %d", last)
	}
	cancel()
	synctest.Wait()
	return published, maxWait
}

// A waiter waits at most for the OnState call in progress and for that of its own state.
func TestWaitIndexLatencyIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		published, maxWait := publishStates(t, func(c *Consensus, index uint64) {
			if err := c.WaitIndex(c.ctx, index); err != nil {
				t.Error(err)
			}
		})
		if published != 400 || maxWait > 100*time.Millisecond {
			t.Errorf("%d of 400 states were handed on, the longest wait was %v", published, maxWait)
		}
	})
}
