package consensus

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

func TestStandaloneInMemory(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c, err := Open(Options{ID: "00000000000000000000000000000001"})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		r, err := c.Propose(t.Context(), addServer(1))
		if err != nil || r.Code != state.Accepted || !hasServer(c.State(), 1) {
			t.Fatalf("%+v, %v", r, err)
		}
		if s, err := c.Read(t.Context()); err != nil || !hasServer(s, 1) {
			t.Errorf("read: %v", err)
		}
		if s := c.Status(); s.Role != RoleLeader || len(s.Voters) != 1 || len(s.Unreachable) != 0 {
			t.Errorf("%+v", s)
		}
		if id, err := c.TransferLeadership(t.Context()); err != nil || id != "00000000000000000000000000000001" {
			t.Errorf("transfer on a standalone node: %q, %v", id, err)
		}
	})
}

// Committed state survives a restart, and is available before the log is replayed.
func TestStandaloneOnDisk(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		o := Options{Dir: t.TempDir(), ID: "00000000000000000000000000000001"}
		for start := range 3 {
			c, err := Open(o)
			if err != nil {
				t.Fatal(err)
			}
			for id := state.ServerID(1); id <= state.ServerID(start); id++ {
				if !hasServer(c.State(), id) {
					t.Errorf("start %d: server %d is missing right after Open", start, id)
				}
			}
			r, err := c.Propose(timeoutCtx(t, 10*time.Second), addServer(state.ServerID(start+1)))
			if err != nil || r.Code != state.Accepted || !hasServer(c.State(), state.ServerID(start+1)) {
				t.Fatalf("start %d: %+v, %v", start, r, err)
			}
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Propose(t.Context(), addServer(9)); err == nil {
				t.Error("Propose succeeded after Close")
			}
		}
	})
}

func TestThreeNodesReplicate(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		for i, node := range w.all() {
			id := state.ServerID(i + 1)
			r, err := node.up().Propose(timeoutCtx(t, 10*time.Second), addServer(id))
			if err != nil || r.Code != state.Accepted {
				t.Fatalf("%s: %+v, %v", node.o.Name, r, err)
			}
			node.mu.Lock()
			if !hasServer(node.published, id) {
				t.Errorf("%s: Propose returned before OnState", node.o.Name)
			}
			node.mu.Unlock()
			for _, other := range w.all() {
				if s, err := other.up().Read(timeoutCtx(t, 10*time.Second)); err != nil || !hasServer(s, id) {
					t.Errorf("%s: Read misses the write: %v", other.o.Name, err)
				}
			}
		}
		s := w.all()[0].up().State()
		if len(s.KeyRing(state.StickyKeyRing)) != 1 || len(s.KeyRing(state.TLSTicketKeyRing)) != 1 ||
			len(s.KeyRing(state.GossipKeyRing)) != 1 || s.Cluster().Name != "shop" {
			t.Errorf("new cluster lacks its name or keys: %+v", s.Cluster())
		}
	})
}

func TestOpenValidatesOptions(t *testing.T) {
	t.Parallel()
	for what, o := range map[string]Options{
		"no id":                          {},
		"stream without cluster options": {ID: "00000000000000000000000000000001", RaftStreams: &testStream{}},
	} {
		if c, err := Open(o); err == nil || c != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestNoQuorumErrorMessages(t *testing.T) {
	t.Parallel()
	e := &NoQuorumError{VoterCount: 3, Unreachable: []state.NodeID{"a", "b"}, Err: errNoLeader}
	if e.Error() != "no quorum: 2 of 3 voters are unreachable (a, b); the change was not accepted" || !errors.Is(e, errNoLeader) {
		t.Error(e)
	}
	if got := DescribeMissingVoters(1, 3, "a"); !strings.HasPrefix(got, "the leader is unreachable: a does not respond") {
		t.Error(got)
	}
	if got := DescribeMissingVoters(1, 2, "a"); got != "no quorum: 1 of 2 voters are unreachable (a)" {
		t.Error(got)
	}
}

func TestLeaderKeepsNoGoroutineForIdleFollower(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		leader, others := startCluster(t, 3, t.TempDir).leader()
		engine, _ := leader.up().engine()
		notifier := engine.(*raftInstance).commitNotifier
		count := func() int {
			notifier.mu.Lock()
			defer notifier.mu.Unlock()
			return len(notifier.followerWakeups)
		}
		for id := range state.ServerID(2) {
			start := time.Now()
			_, err := others[0].up().Propose(timeoutCtx(t, time.Second), addServer(1+id))
			if took := time.Since(start); err != nil || count() != 2 || took > testTimeouts().Heartbeat/2 {
				t.Fatalf("a write on a follower took %v, with %d goroutines: %v", took, count(), err)
			}
			time.Sleep(2 * commitNotifierIdleTimeout)
			if n := count(); n != 0 {
				t.Fatalf("%d goroutines remain", n)
			}
		}
	})
}
