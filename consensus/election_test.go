package consensus

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// instance returns the Raft instance of a running node.
func (n *testNode) instance() *instance {
	n.net.t.Helper()
	e, why := n.up().engine()
	i, ok := e.(*instance)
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
			w.eventually("the death is noticed", func() bool { d := node.instance().lastCrash.Load(); return d != nil && d.leader == dead.o.ID })
		}
		w.waitStable()
		for _, node := range others {
			w.eventually("usual patience", func() bool { return node.heartbeatTimeout() == node.o.Timeouts.Heartbeat })
		}
		dead.start()
		w.waitStable()
		// A restarted node can crash again.
		again, others := w.leader()
		w.waitLeaderKnown(again)
		again.kill()
		for _, node := range others {
			w.eventually("the second death is noticed", func() bool { d := node.instance().lastCrash.Load(); return d != nil && d.leader == again.o.ID })
		}
	})
}

// waitLeaderKnown waits until all nodes know the leader.
func (n *network) waitLeaderKnown(leader *testNode) {
	n.t.Helper()
	n.eventually("all know who leads", func() bool {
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
			{"nobody has died", nil, false},
			{"another leads", &leaderCrash{others[1].o.ID, time.Now()}, false},
			{"it has been heard of since", &leaderCrash{leader.o.ID, i.raft.LastContact().Add(-time.Nanosecond)}, false},
			{"it has just died", &leaderCrash{leader.o.ID, time.Now().Add(time.Minute)}, true},
			{"it died a while ago", &leaderCrash{leader.o.ID, time.Now().Add(-time.Minute)}, false},
		} {
			i.lastCrash.Store(c.death)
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
		i, term := others[0].instance(), leader.instance().raft.CurrentTerm()
		for range 5 {
			w.breakConns(leader, others[0])
			if d := others[0].up().probeLeader(t.Context(), i); d != nil {
				t.Errorf("it is taken for dead: %+v", d)
			}
		}
		if r, err := others[0].up().Propose(t.Context(), addServer(1)); err != nil || r.Code != Accepted {
			t.Errorf("%+v, %v", r, err)
		}
		if now := leader.instance().raft.CurrentTerm(); !leader.instance().isLeader() || now != term {
			t.Errorf("there was an election: term %d, not %d", now, term)
		}
		w.cut(leader, others[0])
		if d := others[0].up().probeLeader(t.Context(), i); d != nil {
			t.Errorf("one that cannot be reached is taken for dead: %+v", d)
		}
	})
}

// termHookStore calls hook, if it is set, before it stores a term.
type termHookStore struct {
	store
	hook *atomic.Pointer[func()]
}

func (g *termHookStore) SetUint64(key []byte, v uint64) error {
	if f := g.hook.Load(); f != nil {
		(*f)()
	}
	return g.store.SetUint64(key, v)
}

// A candidate reports no leader, even if a heartbeat arrived while it was becoming one. Here the leader starts a
// transfer to it, runs briefly and then disappears.
func TestACandidateHasNoLeader(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		hooks := map[*testNode]*atomic.Pointer[func()]{}
		for range 3 {
			node, hook := w.add("", 3), new(atomic.Pointer[func()])
			node.o.Timeouts = Timeouts{Heartbeat: 2 * time.Second, Lease: time.Second, Store: time.Minute, Tick: 50 * time.Millisecond}
			node.o.wrapStore = func(s store) store { return &termHookStore{s, hook} }
			hooks[node] = hook
			node.start()
		}
		w.waitStable()
		leader, others := w.leader()
		w.waitLeaderKnown(leader)
		next, voting, open := others[0], make(chan struct{}), make(chan struct{})
		gate := sync.OnceFunc(func() { close(voting); <-open })
		hooks[next].Store(&gate)
		request := raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.o.ID), Addr: []byte(leader.addr)}}
		if err := leader.instance().trans.TimeoutNow(raft.ServerID(next.o.ID), raft.ServerAddress(next.addr), &request, &raft.TimeoutNowResponse{}); err != nil {
			t.Fatal(err)
		}
		<-voting
		w.eventually("the leader is heard", func() bool { _, id := next.instance().raft.LeaderWithID(); return string(id) == string(leader.o.ID) })
		w.isolate(next)
		close(open)
		w.eventually("nobody leads", func() bool { id, _ := next.up().Leader(); return id == "" })
		if s := next.up().Status(); s.Leader != "" || s.Part != RoleFollower {
			t.Errorf("%+v", s)
		}
	})
}
