package consensus

import (
	"fmt"
	"testing"
	"time"
)

// TestFollowerCatchesUpAtOnce checks that a follower gets what it missed within one heartbeat timeout of its return,
// however long it was away, and although no further write comes.
func TestFollowerCatchesUpAtOnce(t *testing.T) {
	for _, restart := range []bool{true, false} {
		for _, writes := range []int{1, 300} {
			t.Run(fmt.Sprintf("restart %t, %d writes", restart, writes), func(t *testing.T) {
				inTime(t, func(t *testing.T) {
					w := cluster(t, 3, t.TempDir)
					leader, others := w.leader()
					follower := others[0]
					if restart {
						follower.stop()
					} else {
						w.isolate(follower)
					}
					for id := range ServerID(writes) {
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
					w.eventually("the last write", func() bool { return has(follower.up().State(), ServerID(writes)) })
					if took := time.Since(began); took > quick().Heartbeat {
						t.Errorf("the follower caught up after %v", took)
					}
				})
			})
		}
	}
}
