package consensus

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
)

// instance returns the Raft instance of a running node.
func (n *testNode) instance() *raftInstance {
	n.net.t.Helper()
	e, why := n.up().engine()
	i, ok := e.(*raftInstance)
	if !ok {
		n.net.t.Fatal(why)
	}
	return i
}

// heartbeatTimeout returns the node's current heartbeat timeout.
func (n *testNode) heartbeatTimeout() time.Duration {
	return n.instance().raft.ReloadableConfig().HeartbeatTimeout
}

// A node that detects a leader crash shortens its election timeout until there is a new leader.
func TestShortTimeoutAfterLeaderCrash(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		dead, others := w.leader()
		w.waitLeaderKnown(dead)
		dead.kill()
		for _, node := range others {
			w.eventually("the crash is detected", func() bool { d := node.instance().lastLeaderCrash.Load(); return d != nil && d.leader == dead.o.ID })
		}
		w.waitStable()
		for _, node := range others {
			w.eventually("the election timeout is back to normal", func() bool { return node.heartbeatTimeout() == node.o.Timeouts.Heartbeat })
		}
		dead.start()
		w.waitStable()
		// A restarted node can crash again.
		again, others := w.leader()
		w.waitLeaderKnown(again)
		again.kill()
		for _, node := range others {
			w.eventually("the second crash is detected", func() bool { d := node.instance().lastLeaderCrash.Load(); return d != nil && d.leader == again.o.ID })
		}
	})
}

// waitLeaderKnown waits until all nodes know the leader.
func (n *network) waitLeaderKnown(leader *testNode) {
	n.t.Helper()
	n.eventually("all nodes know the leader", func() bool {
		for _, node := range n.all() {
			if c := node.up(); c != nil {
				if id, _ := c.Leader(); id != leader.o.ID {
					return false
				}
			}
		}
		return true
	})
}

// leaderCrashed is true only for a recent crash of the current leader, with no contact since.
func TestLeaderCrashed(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		leader, others := w.leader()
		w.waitLeaderKnown(leader)
		i := others[0].instance()
		for _, c := range []struct {
			name  string
			death *leaderCrash
			want  bool
		}{
			{"no crash", nil, false},
			{"new leader", &leaderCrash{others[1].o.ID, time.Now()}, false},
			{"contact since the crash", &leaderCrash{leader.o.ID, i.raft.LastContact().Add(-time.Nanosecond)}, false},
			{"recent crash", &leaderCrash{leader.o.ID, time.Now().Add(time.Minute)}, true},
			{"old crash", &leaderCrash{leader.o.ID, time.Now().Add(-time.Minute)}, false},
		} {
			i.lastLeaderCrash.Store(c.death)
			if got := i.leaderCrashed(); got != c.want {
				t.Errorf("%s: %v", c.name, got)
			}
		}
	})
}

// A live leader is not considered crashed when connections break, and stays the leader. Neither is an unreachable one,
// which other nodes may still reach.
func TestBrokenConnectionsAreNotALeaderCrash(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		leader, others := w.leader()
		w.waitLeaderKnown(leader)
		i := others[0].instance()
		term := leader.instance().raft.CurrentTerm()
		for range 5 {
			w.breakConns(leader, others[0])
			if d := others[0].up().probeLeader(t.Context(), i); d != nil {
				t.Errorf("running leader reported as crashed: %+v", d)
			}
		}
		if r, err := others[0].up().Propose(t.Context(), addServer(1)); err != nil || r.Code != state.Accepted {
			t.Errorf("%+v, %v", r, err)
		}
		if now := leader.instance().raft.CurrentTerm(); !leader.instance().isLeader() || now != term {
			t.Errorf("unexpected election: term %d, want %d", now, term)
		}
		w.cut(leader, others[0])
		if d := others[0].up().probeLeader(t.Context(), i); d != nil {
			t.Errorf("partitioned leader reported as crashed: %+v", d)
		}
	})
}

// termHookStore calls hook, if it is set, before it stores a term.
type termHookStore struct {
	raftStore
	hook *atomic.Pointer[func()]
}

func (g *termHookStore) SetUint64(key []byte, v uint64) error {
	if f := g.hook.Load(); f != nil {
		(*f)()
	}
	return g.raftStore.SetUint64(key, v)
}

// A candidate reports no leader, even if a heartbeat arrived while it was becoming one. Here the leader starts a
// transfer to it, runs briefly and then disappears.
func TestACandidateHasNoLeader(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		hooks := map[*testNode]*atomic.Pointer[func()]{}
		for range 3 {
			node := w.add("", 3)
			hook := new(atomic.Pointer[func()])
			node.o.Timeouts = Timeouts{
				Heartbeat:           2 * time.Second,
				LeaderLease:         time.Second,
				DiskOperation:       time.Minute,
				MaintenanceInterval: 50 * time.Millisecond,
			}
			node.o.wrapStore = func(s raftStore) raftStore { return &termHookStore{s, hook} }
			hooks[node] = hook
			node.start()
		}
		w.waitStable()
		leader, others := w.leader()
		w.waitLeaderKnown(leader)
		next := others[0]
		voting := make(chan struct{})
		open := make(chan struct{})
		gate := sync.OnceFunc(func() { close(voting); <-open })
		hooks[next].Store(&gate)
		request := raft.TimeoutNowRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.o.ID), Addr: []byte(leader.addr)},
		}
		if err := leader.instance().trans.TimeoutNow(raft.ServerID(next.o.ID),
			raft.ServerAddress(next.addr), &request, &raft.TimeoutNowResponse{}); err != nil {
			t.Fatal(err)
		}
		<-voting
		w.eventually("contact with the leader", func() bool { _, id := next.instance().raft.LeaderWithID(); return string(id) == string(leader.o.ID) })
		w.isolate(next)
		close(open)
		w.eventually("no leader", func() bool { id, _ := next.up().Leader(); return id == "" })
		if s := next.up().Status(); s.Leader != "" || s.Role != RoleFollower {
			t.Errorf("%+v", s)
		}
	})
}
