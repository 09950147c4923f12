package consensus

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestStandaloneInMemory(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c, err := Open(Options{ID: "00000000000000000000000000000001"})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		r, err := c.Propose(t.Context(), addServer(1))
		if err != nil || r.Code != Accepted || !hasServer(c.State(), 1) {
			t.Fatalf("%+v, %v", r, err)
		}
		if s, err := c.Read(t.Context()); err != nil || !hasServer(s, 1) {
			t.Errorf("read: %v", err)
		}
		if s := c.Status(); s.Part != RoleLeader || len(s.Voters) != 1 || len(s.Missing) != 0 {
			t.Errorf("%+v", s)
		}
		if id, err := c.TransferLeadership(t.Context()); err != nil || id != "00000000000000000000000000000001" {
			t.Errorf("transfer to nobody: %q, %v", id, err)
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
			for id := ServerID(1); id <= ServerID(start); id++ {
				if !hasServer(c.State(), id) {
					t.Errorf("start %d does not show server %d at once", start, id)
				}
			}
			r, err := c.Propose(timeoutCtx(t, 10*time.Second), addServer(ServerID(start+1)))
			if err != nil || r.Code != Accepted || !hasServer(c.State(), ServerID(start+1)) {
				t.Fatalf("start %d: %+v, %v", start, r, err)
			}
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Propose(t.Context(), addServer(9)); err == nil {
				t.Error("proposed to one that is closed")
			}
		}
	})
}

func TestThreeNodesReplicate(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		for i, node := range w.all() {
			id := ServerID(i + 1)
			r, err := node.up().Propose(timeoutCtx(t, 10*time.Second), addServer(id))
			if err != nil || r.Code != Accepted {
				t.Fatalf("%s: %+v, %v", node.o.Name, r, err)
			}
			node.mu.Lock()
			if !hasServer(node.published, id) {
				t.Errorf("%s has not handed its own write on", node.o.Name)
			}
			node.mu.Unlock()
			for _, other := range w.all() {
				if s, err := other.up().Read(timeoutCtx(t, 10*time.Second)); err != nil || !hasServer(s, id) {
					t.Errorf("%s does not read it: %v", other.o.Name, err)
				}
			}
		}
		s := w.all()[0].up().State()
		if len(s.Ring(StickyRing)) != 1 || len(s.Ring(TicketRing)) != 1 || len(s.Ring(GossipRing)) != 1 || s.Cluster().Name != "shop" {
			t.Errorf("formed without its keys: %+v", s.Cluster())
		}
	})
}

func TestOpenValidatesOptions(t *testing.T) {
	t.Parallel()
	for what, o := range map[string]Options{"no id": {}, "no more than a stream": {ID: "00000000000000000000000000000001", Stream: &testStream{}}} {
		if c, err := Open(o); err == nil || c != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestNoQuorumErrorMessages(t *testing.T) {
	t.Parallel()
	e := &NoQuorumError{Voters: 3, Missing: []NodeID{"a", "b"}, Why: errNoLeader}
	if e.Error() != "no quorum: 2 of 3 voters cannot be reached (a, b); the change was not accepted" || !errors.Is(e, errNoLeader) {
		t.Error(e)
	}
	if got := DescribeMissingVoters(1, 3, "a"); !strings.HasPrefix(got, "the leader cannot be reached: a does not answer this node") {
		t.Error(got)
	}
	if got := DescribeMissingVoters(1, 2, "a"); got != "no quorum: 1 of 2 voters cannot be reached (a)" {
		t.Error(got)
	}
}
