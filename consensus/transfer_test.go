package consensus

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// Leadership is transferred although one voter's disk hangs, and not to that voter.
func TestTransferSkipsHungVoter(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		hooks := map[*testNode]*atomic.Pointer[func() error]{}
		for range 3 {
			node := w.add(t.TempDir(), 3)
			hooks[node] = node.injectDiskFaults()
			node.o.Timeouts.DiskOperation = time.Minute
			node.start()
		}
		w.waitStable()
		leader, others := w.leader()
		w.waitLeaderKnown(leader)
		hang := make(chan struct{})
		fail := func() error { <-hang; return nil }
		hooks[others[0]].Store(&fail)
		defer func() {
			hooks[others[0]].Store(nil)
			close(hang)
		}()
		if r, err := leader.up().Propose(t.Context(), addServer(1)); err != nil || r.Code != state.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
		if id, err := leader.up().TransferLeadership(t.Context()); err != nil || id == others[0].o.ID {
			t.Errorf("node %s leads, %v", id, err)
		}
	})
}

// A write from any node is one log entry; announcing its commit needs no second entry.
func TestWriteIsOneEntry(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		leader, others := w.leader()
		w.waitLeaderKnown(leader)
		w.eventually("the same state everywhere", w.statesEqual)
		before := leader.instance().raft.LastIndex()
		const writes = 20
		for id := range state.ServerID(writes) {
			if r, err := others[id%2].up().Propose(t.Context(), addServer(id+1)); err != nil || r.Code != state.Accepted {
				t.Fatalf("%+v, %v", r, err)
			}
		}
		w.eventually("the same state everywhere", w.statesEqual)
		if n := leader.instance().raft.LastIndex() - before; n >= 2*writes {
			t.Errorf("%d entries for %d writes", n, writes)
		}
	})
}

// Only a leader that knows the commit index sends it.
func TestCommitIndexRequest(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		leader, others := w.leader()
		w.eventually("the leader knows the nodes", func() bool { return leader.instance().commitIndexRequest() != nil })
		if m := others[0].instance().commitIndexRequest(); m != nil {
			t.Errorf("follower status: %+v", m)
		}
		m := leader.instance().commitIndexRequest()
		if m == nil || m.PrevLogEntry == 0 || m.PrevLogEntry != m.LeaderCommitIndex || m.PrevLogTerm != m.Term || len(m.Entries) > 0 {
			t.Errorf("%+v", m)
		}
	})
}

// A leader that is the last to stop does not wait for nodes that are down.
func TestLastLeaderStopsWithoutTransfer(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		leader, others := w.leader()
		i := leader.instance()
		w.eventually("the leader knows the nodes", func() bool { return i.commitIndexRequest() != nil })
		for _, n := range others {
			n.kill()
		}
		began := time.Now()
		voters := slices.DeleteFunc(i.servers(), func(s raftServer) bool { return s.id == i.opts.ID })
		if next := i.firstCaughtUpServer(t.Context(), voters); next != nil {
			t.Errorf("node %s is ready", next.id)
		}
		if took := time.Since(began); took > i.opts.Timeouts.LeaderLease/2 {
			t.Errorf("it took %v", took)
		}
	})
}

// In a two-node cluster the only voter can transfer leadership to the non-voter and then be removed. The last node
// stays the leader.
func TestTransferToNonVoter(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		for range 2 {
			w.add(t.TempDir(), 1).start()
			w.waitStable()
		}
		one, two := w.all()[0], w.all()[1]
		w.eventually("one node is a non-voter", func() bool {
			s := one.up().Status()
			return len(s.Voters) == 1 && len(s.NonVoters) == 1 && s.Leader == one.o.ID
		})
		if _, yes := one.up().NeededForQuorum(t.Context(), one.o.ID); !yes {
			t.Error("NeededForQuorum = false for the only voter")
		}
		if missing, yes := one.up().NeededForQuorum(t.Context(), two.o.ID); yes {
			t.Errorf("NeededForQuorum = true for a non-voter; missing %v", missing)
		}
		if id, err := two.up().TransferLeadership(t.Context()); err != nil || id != two.o.ID {
			t.Fatalf("node %s leads, %v", id, err)
		}
		if r, err := one.up().Propose(t.Context(), state.Command{Change: &state.RemoveNode{ID: one.o.ID}}); err != nil || r.Code != state.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
		w.eventually("a cluster of one", func() bool {
			s := two.up().Status()
			return s.Leader == two.o.ID && len(s.Voters) == 1 && len(s.NonVoters) == 0
		})
		if r, err := two.up().Propose(t.Context(), addServer(1)); err != nil || r.Code != state.Accepted {
			t.Errorf("%+v, %v", r, err)
		}
		if id, err := two.up().TransferLeadership(t.Context()); err != nil || id != two.o.ID {
			t.Errorf("transfer without a candidate: leader %s, %v", id, err)
		}
	})
}

// A voter is needed if the other responsive voters would not be a quorum.
func TestNeededForQuorum(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		leader, others := w.leader()
		if missing, yes := leader.up().NeededForQuorum(t.Context(), others[0].o.ID); yes {
			t.Errorf("with all voters up: %v", missing)
		}
		others[1].stop()
		if missing, yes := leader.up().NeededForQuorum(t.Context(), others[0].o.ID); !yes || len(missing) != 1 || missing[0] != others[1].o.ID {
			t.Errorf("%v, %v", missing, yes)
		}
		if missing, yes := leader.up().NeededForQuorum(t.Context(), others[1].o.ID); yes {
			t.Errorf("NeededForQuorum = true for an unreachable voter; missing %v", missing)
		}
	})
}
