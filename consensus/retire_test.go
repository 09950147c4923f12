package consensus

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// All nodes are replaced one by one, each as soon as the cluster has converged. The quorum holds throughout, however
// the old nodes stop.
func TestRollingReplacementKeepsQuorum(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		for how, end := range map[string]func(*testNode){"stopped": (*testNode).stop, "killed": (*testNode).kill, "stopped first": (*testNode).stop} {
			w := startCluster(t, 3, t.TempDir)
			for i, old := range w.all() {
				first := how == "stopped first"
				if first {
					end(old)
				}
				next := w.add(t.TempDir(), 3).start()
				w.waitStable()
				if first { // this one is not even removed
					w.eventually(how+": the new node is a voter", func() bool { return next.up().Status().Role != RoleNonVoter })
					next.addServers(t, state.ServerID(i+1), 1)
					continue
				}
				end(old)
				if r, err := next.up().Propose(t.Context(), state.Command{Change: &state.RemoveNode{ID: old.o.ID}}); err != nil || r.Code != state.Accepted {
					t.Fatalf("%s: remove machine %d: %+v, %v", how, i+1, r, err)
				}
				w.eventually(how+": all states are equal", w.statesEqual)
			}
			next := w.all()[5].up()
			w.eventually(how+": all nodes are voters", func() bool { return len(next.Status().Voters) == 3 && len(next.Status().Unreachable) == 0 })
		}
	})
}

// A node that stops gracefully hands its vote to another, even if it is the only voter.
func TestVoteIsHandedOver(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		for _, nodes := range []int{4, 2} {
			w := newNetwork(t)
			for range nodes - 1 {
				w.add(t.TempDir(), nodes-1).start()
			}
			w.waitStable()
			w.add(t.TempDir(), nodes-1).start()
			w.waitStable()
			for range 2 * nodes {
				leader, _ := w.leader()
				w.eventually("one node is a non-voter", func() bool { return len(leader.up().Status().NonVoters) == 1 })
				leader.stop()
				next, _ := w.leader()
				next.addServers(t, 1, 1)
				leader.start()
				w.waitStable()
			}
		}
	})
}

// A node is not removed if the remaining ones would have no quorum.
func TestRemovalWaitsForAQuorum(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		leader, others := w.leader()
		others[0].kill()
		remove := state.Command{Change: &state.RemoveNode{ID: others[1].o.ID}}
		r, err := leader.up().Propose(t.Context(), remove)
		if err != nil || r.Code != state.Conflict || !strings.Contains(r.Reason, others[0].o.Name) {
			t.Errorf("%+v, %v", r, err)
		}
		w.add(t.TempDir(), 3).start()
		w.waitStable()
		<-time.After(minUptimeForPromotion)
		remove.RequestID = NewRequestID()
		if r, err := leader.up().Propose(t.Context(), remove); err != nil || r.Code != state.Accepted {
			t.Errorf("removal with a replacement: %+v, %v", r, err)
		}
		leader.addServers(t, 1, 1)
	})
}

// A removed node stays in the Raft configuration until the leader's next maintenance pass. It must not count as an
// unreachable voter against the removal that follows.
func TestRemovedVoterDoesNotBlockNextRemoval(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		for _, askLeader := range []bool{true, false} {
			w := startCluster(t, 3, t.TempDir)
			leader, others := w.leader()
			first, second := others[0], others[1]
			asked := second
			if askLeader {
				asked = leader
			}
			remove := state.Command{Change: &state.RemoveNode{ID: first.o.ID}}
			if r, err := asked.up().Propose(t.Context(), remove); err != nil || r.Code != state.Accepted {
				t.Fatalf("first removal: %+v, %v", r, err)
			}
			first.kill()
			if missing, needed := asked.up().NeededForQuorum(t.Context(), second.o.ID); needed {
				t.Errorf("asked the leader: %v; the second removal is refused because of %v", askLeader, missing)
			}
		}
	})
}
