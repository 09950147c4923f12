package consensus

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// startWithSlowGossip starts a cluster in which every node seems alive until it announces its shutdown.
func startWithSlowGossip(t *testing.T, size int) *network {
	w := newNetwork(t)
	for range size {
		n := w.add(t.TempDir(), size)
		n.o.AliveNodeAppliedIndexes = func() map[state.NodeID]uint64 {
			alive := map[state.NodeID]uint64{}
			for _, other := range w.all() {
				if c := other.up(); c != nil && (other == n || !other.hasLeft()) {
					alive[other.o.ID] = c.State().Index()
				}
			}
			return alive
		}
		n.start()
	}
	w.waitStable()
	return w
}

func TestNodeThatOnlySeemsAliveGetsNoVote(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startWithSlowGossip(t, 4)
		leader, others := w.leader()
		w.eventually("one node is a non-voter", func() bool { return len(leader.up().Status().NonVoters) == 1 })
		isVoter := func(n *testNode) bool { return slices.Contains(leader.up().Status().Voters, n.o.ID) }
		spare := slices.DeleteFunc(slices.Clone(others), isVoter)[0]
		w.isolate(spare)
		others[slices.IndexFunc(others, isVoter)].stop()
		<-time.After(time.Minute)
		if isVoter(spare) {
			t.Errorf("%s has a vote", spare.o.Name)
		}
		leader.addServers(t, 1, 1)
	})
}

func TestShrinkingKeepsVotersThatRespond(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startWithSlowGossip(t, 5)
		leader, others := w.leader()
		silent := others[3]
		w.isolate(silent)
		others[0].stop()
		<-time.After(time.Minute)
		if voters := leader.up().Status().Voters; len(voters) != 3 || slices.Contains(voters, silent.o.ID) {
			t.Errorf("the voters are %v; want three without %s", voters, silent.o.ID)
		}
	})
}
