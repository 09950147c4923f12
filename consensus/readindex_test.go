package consensus

import (
	"errors"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/simhost"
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
		pause := testTimeouts().Heartbeat / 4 // long enough for a heartbeat to each follower
		leader.machine.Inject(simhost.Fault{Calls: simhost.Receive, Delay: pause})
		time.Sleep(pause)
		w.mu.Lock()
		for _, other := range others { // unlike isolate, keep the connections and their responses
			w.cuts[[2]*testNode{leader, other}] = true
			w.cuts[[2]*testNode{other, leader}] = true
		}
		w.mu.Unlock()
		leader.machine.Inject(simhost.Fault{Calls: simhost.Send, Delay: time.Hour}) // Hang would hold up the responses too

		if _, err := leader.up().Read(timeoutCtx(t, time.Second)); !errors.As(err, new(*NoQuorumError)) {
			t.Errorf("Read on a leader that has reached no follower since the call: got %v, want no quorum", err)
		}
		w.isolate(leader)
	})
}
