package consensus

import (
	"sync/atomic"
	"testing"
	"time"
)

// startPair returns a pair, and a function that moves the clocks of both nodes ahead.
func startPair(t *testing.T) (w *network, skip func(time.Duration)) {
	w = newNetwork(t)
	var ahead atomic.Int64
	for range 2 {
		node := w.add(t.TempDir(), 2)
		node.o.now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		node.o.wrapStore = func(s raftStore) raftStore { return skewedStore{s, &ahead} }
	}
	for _, node := range w.all() {
		node.start()
	}
	w.waitStable()
	return w, func(d time.Duration) {
		<-time.After(time.Second)
		ahead.Add(int64(d))
		<-time.After(5 * time.Second)
	}
}

func (n *testNode) hasRemoved(other *testNode) bool {
	entry, _ := n.up().State().Node(other.o.ID)
	return entry.Removed
}

func TestPairKeepsNonVoterForAWeek(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w, skip := startPair(t)
		leader, others := w.leader()
		away := others[0]
		away.kill()
		skip(6 * 24 * time.Hour)
		if leader.hasRemoved(away) {
			t.Fatal("the node is removed within six days")
		}
		away.start()
		leader.addServers(t, 1, 1)
		w.eventually("the node catches up", func() bool { return away.up().State().Index() == leader.up().State().Index() })

		away.kill()
		skip(7 * 24 * time.Hour)
		w.eventually("the node is removed", func() bool { return leader.hasRemoved(away) })
	})
}

func TestPairKeepsFormerVoterAfterRecovery(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w, skip := startPair(t)
		away, others := w.leader()
		survivor := others[0]
		away.kill()
		w.eventually("the survivor loses its leader", survivor.hasNoLeader)
		if err := survivor.up().Recover(survivor.up().State().Cluster().ID); err != nil {
			t.Fatal(err)
		}
		survivor.addServers(t, 1, 1)
		for range 3 {
			skip(8 * 24 * time.Hour)
		}
		away.start()
		w.eventually("the node rejoins", func() bool { return away.up().State().Cluster().Epoch == 1 && away.up().IsRegistered() })
	})
}
