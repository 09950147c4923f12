package consensus

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// A returning follower catches up within one heartbeat timeout, however long it was away and without any further write.
func TestFollowerCatchesUpPromptly(t *testing.T) {
	for _, restart := range []bool{true, false} {
		for _, writes := range []int{1, 300} {
			t.Run(fmt.Sprintf("restart %t, %d writes", restart, writes), func(t *testing.T) {
				inFakeTime(t, func(t *testing.T) {
					w := startCluster(t, 3, t.TempDir)
					leader, others := w.leader()
					follower := others[0]
					if restart {
						follower.stop()
					} else {
						w.isolate(follower)
					}
					for id := range state.ServerID(writes) {
						if _, err := leader.up().Propose(t.Context(), addServer(id+1)); err != nil {
							t.Fatal(err)
						}
						<-time.After(30 * time.Second / time.Duration(writes))
					}
					if restart {
						follower.start()
					} else {
						w.heal(follower)
					}
					began := time.Now()
					w.eventually("the last write", func() bool { return hasServer(follower.up().State(), state.ServerID(writes)) })
					if took := time.Since(began); took > testTimeouts().Heartbeat {
						t.Errorf("the follower caught up after %v", took)
					}
				})
			})
		}
	}
}

// A node that was stopped cleanly has a snapshot of nearly its whole log, and so little to replay before it serves again.
func TestStopTakesSnapshot(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		leader, others := w.leader()
		var last state.Result
		for id := range state.ServerID(minEntriesForStopSnapshot) {
			var err error
			last, err = others[0].up().Propose(t.Context(), addServer(id+1))
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, node := range []*testNode{others[0], leader} {
			node.stop()
			node.start()
			w.waitStable()
			e, _ := node.up().engine()
			if n := e.(*raftInstance).entriesSinceSnapshot(); n >= minEntriesForStopSnapshot || node.up().State().Index() < last.Index {
				t.Errorf("%d entries to replay, state at %d of %d", n, node.up().State().Index(), last.Index)
			}
		}
	})
}
