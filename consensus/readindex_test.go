package consensus

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// TestReadIgnoresEarlierResponses simulates a leader that resumes after a pause. It finds responses to its old requests,
// which do not prove that it is still the leader.
func TestReadIgnoresEarlierResponses(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		leader, others := w.leader()
		w.eventually("three voters", func() bool { return len(leader.up().Status().Voters) == 3 })
		if _, err := leader.up().Read(t.Context()); err != nil {
			t.Fatal(err)
		}
		var pipes []*pipe
		w.mu.Lock()
		for c, ends := range w.conns {
			if ends[0] == leader {
				pipes = append(pipes, c.(*pipe))
				c.(*pipe).in.hold(true)
			}
		}
		w.mu.Unlock()
		time.Sleep(testTimeouts().Heartbeat / 4) // long enough for a heartbeat to each follower
		w.mu.Lock()
		for _, other := range others { // unlike isolate, keep the connections and their responses
			w.cuts[[2]*testNode{leader, other}] = true
			w.cuts[[2]*testNode{other, leader}] = true
		}
		w.mu.Unlock()
		for _, p := range pipes {
			p.out.hold(true)
		}

		result := make(chan error)
		go func() {
			_, err := leader.up().Read(timeoutCtx(t, time.Second))
			result <- err
		}()
		synctest.Wait()
		for _, p := range pipes {
			p.in.hold(false)
		}
		if err := <-result; !errors.As(err, new(*NoQuorumError)) {
			t.Errorf("Read on a leader that has reached no follower since the call: got %v, want no quorum", err)
		}
		w.isolate(leader)
	})
}
