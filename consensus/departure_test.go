package consensus

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

func TestOldestOfTooManyReplacedMembersIsObsolete(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, maxReplacedMembers+1, t.TempDir)
		leader, _ := w.leader()
		departures := map[state.NodeID]Departure{}
		c := &Consensus{opts: Options{now: time.Now, Departure: func(id state.NodeID) Departure { return departures[id] }}}
		check := func(want state.NodeID) {
			t.Helper()
			if got := c.nextObsoleteMember(leader.up().State()); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		for _, n := range w.all() {
			departures[n.o.ID] = Departure{Time: time.Now(), Replaced: true}
		}
		check("")
		older := w.all()[0].o.ID
		oldest := w.all()[1].o.ID
		departures[older] = Departure{Time: time.Now().Add(-time.Hour), Replaced: true}
		departures[oldest] = Departure{Time: time.Now().Add(-2 * time.Hour), Replaced: true}
		check(oldest)
		delete(departures, oldest)
		check("")
	})
}
