package consensus

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

func TestNextBootstrapStep(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ what, nodes, want string }{
		// Each node is its ID, its Expect and its chosen set. The first is the local node.
		{"one of three waits", "a3", "wait"},
		{"expect 1 bootstraps alone", "a1", "form a"},
		{"two of three wait", "a3 b3", "wait"},
		{"lowest ID bootstraps when all agree", "a3 b3abc c3abc", "form abc"},
		{"order of hellos is irrelevant", "a3 c3abc b3abc", "form abc"},
		{"higher ID waits", "b3 a3abc c3abc", "wait abc"},
		{"a node chose different members", "a3 b3abc c3abd", "wait abc"},
		{"a node chose no members yet", "a3 b3 c3abc", "wait abc"},
		{"a node has a different expect", "a3 b3ab c2ab", "wait"},
		{"extra node is ignored", "a3 b3abc c3abc d3abc", "form abc"},
		{"node with a lower ID appears", "b3 c3bcd d3bcd a3abc", "wait abc"},
		{"a cluster already exists", "a3 b3abc c3abc!", "join c"},
		{"existing cluster wins over expect 1", "a1 c5!", "join c"},
		{"other cluster name is ignored", "a3 b3abc c3abc?", "wait"},
		{"duplicate hello", "a2 b2ab b2ab", "form ab"},
		{"expect is not set", "a0 b0", "wait"},
	} {
		var all []helloMessage
		for _, word := range strings.Fields(c.nodes) {
			h := helloMessage{ID: state.NodeID(word[:1]), Addr: word[:1], Cluster: "shop", Expect: int(word[1] - '0')}
			h.Formed = strings.Contains(word, "!")
			if strings.Contains(word, "?") {
				h.Cluster = "other"
			}
			for _, id := range strings.Trim(word[2:], "!?") {
				h.InitialMembers = append(h.InitialMembers, state.NodeID(id))
			}
			all = append(all, h)
		}
		s := nextBootstrapStep(all[0], all[1:])
		got := "wait "
		switch {
		case s.joinAddr != "":
			got = "join " + s.joinAddr
		case s.shouldBootstrap:
			got = "form "
		}
		for _, id := range s.memberIDs {
			got += string(id)
		}
		got = strings.TrimSpace(got)
		if got != c.want {
			t.Errorf("%s: %s: %s, not %s", c.what, c.nodes, got, c.want)
		}
	}
}

func TestPromiseIsExclusive(t *testing.T) {
	t.Parallel()
	f := &bootstrapState{}
	now := time.Unix(1000, 0)
	for i, id := range []state.NodeID{"a", "a", "b"} {
		if got := f.grantPromise(id, now); got != (id == "a") {
			t.Errorf("%d: to %s: %t", i, id, got)
		}
	}
	if f.grantPromise("b", now.Add(bootstrapPromiseTTL-1)) || !f.grantPromise("b", now.Add(bootstrapPromiseTTL)) {
		t.Error("promise granted or refused at the wrong time")
	}
}

// Three new, identically configured nodes form one cluster in any start order.
func TestBootstrapInAnyOrder(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		times := timeBootstraps(t, 30, Timeouts{})
		slices.Sort(times)
		if times[len(times)-1] > 5*time.Second {
			t.Errorf("bootstrap took %v", times)
		}
	})
}

// timeBootstraps bootstraps three nodes in varying order, trials times. It returns how long each trial took after the
// last node started.
func timeBootstraps(t *testing.T, trials int, timeouts Timeouts) (times []time.Duration) {
	t.Helper()
	for trial := range trials {
		w := newNetwork(t)
		for range 3 {
			w.add("", 3).o.Timeouts = timeouts
		}
		seed := rand.New(rand.NewPCG(1, uint64(trial)))
		for _, i := range seed.Perm(3) {
			<-time.After(time.Duration(seed.IntN(60)) * time.Millisecond)
			w.all()[i].start()
		}
		began := time.Now()
		w.waitStable() // also checks that there is only one cluster
		times = append(times, time.Since(began))
		for _, node := range w.all() {
			node.stop()
		}
	}
	return times
}

// Partitioned nodes do not bootstrap; once connected, they form one cluster.
func TestBootstrapWaitsForAllNodes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		for range 3 {
			w.add("", 3)
		}
		w.isolate(w.all()[2])
		for _, node := range w.all() {
			node.start()
		}
		w.eventually("two see each other", func() bool {
			return len(w.all()[0].up().collectHellos(t.Context())) == 1
		})
		for _, node := range w.all() {
			if node.up().isBootstrapped() {
				t.Errorf("%s has formed a cluster", node.o.Name)
			}
		}
		w.heal(w.all()[2])
		w.waitStable()
	})
}

// A late node joins, is promoted if voters are needed, and leaves permanently when removed, even as the leader.
func TestJoinVoteAndRemove(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		began := time.Now()
		fastClock := func() time.Time { return began.Add(100 * time.Since(began)) } // runs 100 times as fast
		for i := range 5 {
			w.add(t.TempDir(), 1).o.now = fastClock
			w.all()[i].start()
			w.waitStable()
		}
		first := w.all()[0].up()
		w.eventually("five voters", func() bool { return len(first.Status().Voters) == 5 })
		w.add("", 1).start()
		w.eventually("the sixth node is a non-voter", func() bool {
			return w.all()[5].up().Status().Role == RoleNonVoter && len(first.Status().Voters) == 5
		})
		if r, err := w.all()[5].up().Propose(t.Context(), addServer(1)); err != nil || r.Code != state.Accepted {
			t.Errorf("forwarded write: %+v, %v", r, err)
		}
		leader, others := w.leader()
		if r, err := leader.up().Propose(t.Context(), state.Command{Change: &state.RemoveNode{ID: leader.o.ID}}); err != nil || r.Code != state.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
		w.eventually("new leader, and the sixth node is a voter", func() bool {
			s := others[0].up().Status()
			return s.Leader != leader.o.ID && s.Leader != "" && len(s.Voters) == 5 && len(s.NonVoters) == 0
		})
		w.eventually("the node learns of its removal", func() bool { return strings.Contains(leader.up().Status().StopReason, "removed") })
		proposedAt := time.Now()
		var refused *NodeRejectedError
		if _, err := leader.up().Propose(t.Context(), addServer(2)); !errors.As(err, &refused) || !refused.Removed() {
			t.Errorf("forwarded write: %v", err)
		}
		if waited := time.Since(proposedAt); waited > time.Second {
			t.Errorf("rejection took %v", waited)
		}
		if err := leader.up().Recover(leader.up().State().Cluster().ID); err == nil {
			t.Error("removed node formed its own quorum")
		}
		leader.stop()
		leader.start()
		w.eventually("removed node stays out", func() bool { return strings.Contains(leader.up().Status().StopReason, "removed") })
	})
}

// Dead voters are replaced, and are removed after a day.
func TestDeadVotersAreReplaced(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		began := time.Now()
		for range 4 {
			w.add(t.TempDir(), 3).o.now = func() time.Time { return began.Add(100 * time.Since(began)) }
		}
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		leader, others := w.leader()
		dead := others[0]
		for _, node := range others {
			if node.up().Status().Role == RoleFollower {
				dead = node
			}
		}
		dead.stop()
		w.eventually("another node takes over the vote", func() bool {
			s := leader.up().Status()
			if leader.up().Status().Role != RoleLeader {
				leader, _ = w.leader()
			}
			return len(s.Voters) == 3 && len(s.Unreachable) == 0
		})
	})
}

// A node with another node's name, or with stale data, is rejected and reports why.
func TestJoinRejected(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		clash := w.add("", 3)
		clash.o.Name = "lb1"
		clash.start()
		<-clash.up().AdmissionChecked()
		if why := clash.up().RejectionError(); why == nil || !strings.Contains(why.Error(), "give this node a different name") {
			t.Errorf("got refusal %v, want a name conflict at startup", why)
		}
		w.eventually("the name conflict is logged", func() bool { return clash.hasLogged("is already in use") })
		if s := clash.up().Status(); !strings.Contains(s.StopReason, "is already in use") {
			t.Errorf("status lacks the name conflict: %+v", s)
		}
		var out *NodeRejectedError
		if _, err := clash.up().Propose(t.Context(), addServer(1)); !errors.As(err, &out) || !strings.Contains(err.Error(), "is already in use") {
			t.Errorf("forwarded write: %v", err)
		}
		if clash.up().IsRegistered() || clash.up().State().Cluster().ID != "" {
			t.Error("rejected node was admitted")
		}
		leader, others := w.leader()
		before := leader.up().State().Index()
		<-time.After(10 * clash.up().helloInterval())
		if after := leader.up().State().Index(); after != before {
			t.Errorf("rejected joins appended %d log entries", after-before)
		}
		clash.stop()
		old := others[0]
		old.stop()
		old.starts = 0 // as with an old copy of its data directory
		old.start()
		<-old.up().AdmissionChecked()
		if why := old.up().RejectionError(); why == nil || !strings.Contains(why.Error(), "old copy") || leader.up().RejectionError() != nil {
			t.Errorf("got refusal %v, want a name conflict at startup", why)
		}
		w.eventually("the stale data directory is detected", func() bool { return strings.Contains(old.up().Status().StopReason, "old copy") })
		if r, err := leader.up().Propose(t.Context(), addServer(1)); err != nil || r.Code != state.Accepted {
			t.Errorf("write on the other nodes: %+v, %v", r, err)
		}
		var refused *NodeRejectedError
		if _, err := old.up().Propose(t.Context(), addServer(2)); !errors.As(err, &refused) || refused.Removed() {
			t.Errorf("forwarded write: %v", err)
		}
	})
}

// Nodes with the same name do not bootstrap. A member that restarts under another member's name is rejected until it
// has a unique one.
func TestDuplicateNodeNames(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		for range 3 {
			w.add(t.TempDir(), 3)
		}
		clone := w.nodes[1]
		clone.o.Name = "lb1"
		for _, n := range w.nodes {
			n.start()
		}
		for _, n := range w.nodes {
			w.eventually("the duplicate name is logged", func() bool { return n.hasLogged("are both named") })
		}
		rename := func(name string) {
			clone.stop()
			clone.o.Name = name
			clone.start()
		}
		rename("lb2")
		w.waitStable()
		rename("lb3")
		w.eventually("the node is rejected", func() bool { return clone.up().RejectionError() != nil })
		<-time.After(time.Minute)
		if why := clone.up().RejectionError(); why == nil || !strings.Contains(why.Error(), "node name \"lb3\" is already in use") {
			t.Errorf("got refusal %v, want a name conflict", why)
		}
		rename("lb4")
		w.waitStable()
		w.eventually("the node is admitted", func() bool { return clone.up().IsRegistered() && clone.up().RejectionError() == nil })
	})
}

// A standalone node becomes a cluster's first member in one step and keeps its state. Nodes of different clusters
// ignore each other and log that.
func TestStandaloneGrowsAndIgnoresOtherCluster(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		first := w.add(t.TempDir(), 1)
		c, err := Open(Options{Dir: first.o.Dir, ID: first.o.ID})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Propose(t.Context(), addServer(1)); err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		second := w.add("", 1)
		first.start()
		w.waitStable()
		second.start()
		w.eventually("the second node has the server", func() bool { return hasServer(second.up().State(), 1) })
		first.up().State().EachNode(func(_ state.NodeID, n state.Node) {
			if n.Addr == "alone" {
				t.Errorf("%+v", n)
			}
		})
		standalone := w.add(t.TempDir(), 1)
		w.isolate(standalone)
		standalone.start()
		w.eventually("a second cluster forms", func() bool { return standalone.up().IsRegistered() })
		w.heal(standalone)
		standalone.stop()
		if err := os.Remove(filepath.Join(standalone.o.Dir, lastGoodFile)); err != nil { // so that only its log identifies the cluster
			t.Fatal(err)
		}
		standalone.start()
		w.eventually("the first cluster is unchanged", func() bool { return standalone.up().IsRegistered() && standalone.up().Status().Role == RoleLeader })
		standalone.stop()
		standalone.start()
		w.eventually("strangers", func() bool { return standalone.hasLogged("different cluster that is also named") })
		if _, err := standalone.up().Propose(t.Context(), addServer(2)); err != nil || hasServer(first.up().State(), 2) {
			t.Errorf("%v", err)
		}
		if _, known := first.up().State().Node(standalone.o.ID); known {
			t.Error("rejected node was admitted")
		}
	})
}

// hasLogged reports whether the node's log contains text.
func (n *testNode) hasLogged(text string) bool {
	return strings.Contains(strings.Join(n.lines(), ""), text)
}

// Keys rotate automatically over time.
func TestKeysRotate(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		began := time.Now()
		for range 3 {
			w.add("", 3).o.now = func() time.Time { return began.Add(9 * time.Hour) }
		}
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		w.eventually("a second ticket key is active", func() bool {
			for _, node := range w.all() {
				ring := node.up().State().KeyRing(state.TLSTicketKeyRing)
				if len(ring) < 2 || ring[0].State != state.KeyRetiring {
					return false
				}
			}
			return true
		})
		if n := len(w.all()[0].up().State().KeyRing(state.StickyKeyRing)); n != 1 {
			t.Errorf("%d sticky keys", n)
		}
	})
}

func TestNewKey(t *testing.T) {
	t.Parallel()
	for want, ring := range map[uint16]state.KeyRing{1: nil, 8: {{ID: 3}, {ID: 7}}, 2: {{ID: 1}, {ID: 65535}, {ID: 0}, {ID: 65535}}} {
		if k := NewKey(ring); k.ID != want || len(k.Secret) != 32 || fmt.Sprint(k.Secret) != "(secret)" {
			t.Errorf("%v: %d, not %d", ring, k.ID, want)
		}
	}
}

// A node with "expect 1" joins a cluster whose node responds late, instead of bootstrapping another one.
func TestSlowNodePreventsBootstrap(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		w.add("", 1).start()
		w.waitStable()
		late := w.add("", 1)
		thawed := time.Now().Add(time.Minute)
		late.o.SendRPC = func(ctx context.Context, addr string, body []byte) ([]byte, error) {
			select {
			case <-time.After(time.Until(thawed)):
				return late.call(ctx, addr, body)
			case <-ctx.Done():
				return nil, &NotDeliveredError{Err: ctx.Err(), Connected: true}
			}
		}
		late.start()
		<-time.After(time.Until(thawed) - time.Second)
		if s := late.up().Status(); s.Cluster.ID != "" || !strings.Contains(s.WaitingFor, "may belong to an existing cluster") {
			t.Fatalf("%+v", s)
		}
		<-time.After(time.Second)
		w.waitStable() // also checks that there is only one cluster
	})
}
