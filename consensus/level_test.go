package consensus

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
)

// futureChange is a change of the next level, as a later version might define.
type futureChange struct{ state.MarkStateFileImported }

// futureCodec returns the kinds that such a version supports.
func futureCodec() state.Codec {
	return append(state.NewCodec(), state.ChangeKind{WireID: 100, FeatureLevel: state.MaxFeatureLevel + 1, Prototype: &futureChange{}})
}

func futureCommand(upstream config.UpstreamKey) state.Command {
	return state.Command{Actor: "test", Change: &futureChange{state.MarkStateFileImported{Upstream: upstream}}}
}

func TestLevels(t *testing.T) {
	t.Parallel()
	if state.NewCodec().HighestFeatureLevel() != state.MaxFeatureLevel {
		t.Errorf("highest level in the codec = %d, want %d", state.NewCodec().HighestFeatureLevel(), state.MaxFeatureLevel)
	}
	text, err := os.ReadFile("../docs/internals/formats.md")
	if err != nil || !strings.Contains(string(text), fmt.Sprintf("\n| %d | ", state.MaxFeatureLevel)) {
		t.Errorf("docs/internals/formats.md has no row for level %d, %v", state.MaxFeatureLevel, err)
	}
	v := futureCodec()
	for _, c := range []struct {
		change state.Change
		want   uint16
	}{
		{&state.RaiseRecoveryEpoch{}, state.FeatureLevelBase},
		{&futureChange{}, state.MaxFeatureLevel + 1},
		{&state.Batch{&state.RaiseRecoveryEpoch{}, &futureChange{}}, state.MaxFeatureLevel + 1},
	} {
		if level, err := v.FeatureLevel(c.change); err != nil || level != c.want {
			t.Errorf("%T has level %d, %v", c.change, level, err)
		}
	}
	if _, err := state.NewCodec().FeatureLevel(&state.Batch{&futureChange{}}); err == nil {
		t.Error("Level accepted an unknown command type")
	}
}

// The cluster's level is the lowest among its members.
func TestClusterLevel(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	table := func(levels ...uint16) *state.State {
		s := &state.State{}
		for i, level := range levels {
			id := state.NodeID(strings.Repeat(string('a'+rune(i)), 32))
			s = withNode(t, s, state.JoinNode{ID: id, Name: "lb" + string('1'+rune(i)), Addr: "a:1", Level: level})
		}
		return s
	}
	gone := table(3, 1)
	s, _ = gone.Apply(state.Command{Change: &state.RemoveNode{ID: state.NodeID(strings.Repeat("b", 32))}}, 3, time.UnixMilli(5))
	if s.FeatureLevel() != 3 {
		t.Errorf("level = %d, want 3: a removed node must not count", s.FeatureLevel())
	}
	for _, c := range []struct {
		state     *state.State
		committed uint16
		older     []string // for level 3
	}{
		{table(), 1, nil},
		{table(0, 3), 1, []string{"lb1"}},
		{table(3, 2, 1), 1, []string{"lb2", "lb3"}},
		{table(3, 4), 3, nil},
	} {
		var e *FeatureLevelError
		errors.As(checkFeatureLevel(c.state, 3, nil), &e)
		if c.state.FeatureLevel() != c.committed || (e == nil) != (c.older == nil) || (e != nil && !slices.Equal(e.Nodes, c.older)) {
			t.Errorf("level %d, older %+v; want %d, %q", c.state.FeatureLevel(), e, c.committed, c.older)
		}
	}
	if got := fmt.Sprintf("%.1s", table(2, 3, 1).OutdatedNodes()); got != "[a c]" {
		t.Errorf("OutdatedNodes = %s, want [a c]", got)
	}
	if err := checkFeatureLevel(table(3), 3, []raftServer{{id: "x"}}); err == nil {
		t.Error("checkLevel ignored an unregistered server")
	}
}

// While any node is outdated, a newer command is rejected before it reaches the log, whichever node leads. It is
// accepted once that node is upgraded.
func TestNewerCommandsWaitForOlderNodes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		for i := range 3 {
			node := w.add(t.TempDir(), 3)
			if i > 0 {
				node.o.codec = futureCodec()
			}
			node.start()
		}
		w.waitStable()
		old := w.all()[0]
		for _, leads := range w.all() {
			w.makeLeader(leads)
			for _, via := range w.all()[1:] {
				_, err := via.up().Propose(t.Context(), futureCommand("app"))
				if e := (*FeatureLevelError)(nil); !errors.As(err, &e) || !slices.Equal(e.Nodes, []string{old.o.Name}) {
					t.Errorf("%s: %v", via.o.Name, err)
				}
				// The leader also checks, in case the proposing node does not know.
				entry, _ := futureCodec().Encode(&state.Command{Change: &futureChange{}})
				_, err = via.up().callLeader(t.Context(), rpcRequest{Kind: rpcPropose, Entry: entry}, time.Second)
				if e := (*FeatureLevelError)(nil); !errors.As(err, &e) || !strings.Contains(err.Error(), old.o.Name) {
					t.Errorf("%s, while %s leads: %v", via.o.Name, leads.o.Name, err)
				}
				if r, err := via.up().Propose(t.Context(), addServer(1)); err != nil || r.Code != state.Accepted {
					t.Errorf("an old command: %+v, %v", r, err)
				}
			}
		}
		w.eventually("the same state everywhere", w.statesEqual)
		if why := old.up().Status().StopReason; why != "" {
			t.Errorf("a newer command reached the log: %s", why)
		}
		old.stop()
		old.o.codec = futureCodec()
		old.start()
		w.eventually("the newer command is accepted", func() bool {
			r, err := old.up().Propose(t.Context(), futureCommand("app"))
			return err == nil && r.Code == state.Accepted
		})
		w.eventually("the same state everywhere", w.statesEqual)
		if e, _ := old.up().State().Upstream("app"); !e.Seeded || old.up().State().FeatureLevel() != state.MaxFeatureLevel+1 {
			t.Errorf("level %d, %+v", old.up().State().FeatureLevel(), e)
		}
	})
}

// The leader's own changes also wait for upgrades, without blocking other changes.
func TestTheLeaderWaitsForOlderNodes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		next := state.NewCodec()
		for i := range next {
			if next[i].WireID == 12 { // ActivateKey: pretend that it is new
				next[i].FeatureLevel = state.MaxFeatureLevel + 1
			}
		}
		w := newNetwork(t)
		for i := range 3 {
			node := w.add(t.TempDir(), 3)
			if i > 0 {
				node.o.codec = next
			}
			node.start()
		}
		w.waitStable()
		old, leader := w.all()[0], w.all()[1]
		w.makeLeader(leader)
		key := NewKey(leader.up().State().KeyRing(state.StickyKeyRing))
		r, err := leader.up().Propose(t.Context(), state.Command{
			Change: &state.CreateKey{Ring: state.StickyKeyRing, ID: key.ID, Secret: key.Secret},
		})
		if err != nil || r.Code != state.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
		keyState := func() state.KeyState {
			for _, k := range leader.up().State().KeyRing(state.StickyKeyRing) {
				if k.ID == key.ID {
					return k.State
				}
			}
			return ""
		}
		<-time.After(time.Minute)
		if got := keyState(); got != state.KeyNext {
			t.Errorf("key state = %q before all nodes are upgraded", got)
		}
		old.stop()
		old.o.codec = next
		old.start()
		w.eventually("the key is active", func() bool { return keyState() == state.KeyActive })
	})
}

// makeLeader transfers leadership until node is the leader.
func (n *network) makeLeader(node *testNode) {
	n.t.Helper()
	n.eventually(node.o.Name+" leads", func() bool {
		leader, _ := n.leader()
		if leader == node && node.up().State().Index() > 0 {
			return true
		}
		_, _ = leader.up().TransferLeadership(n.t.Context()) // retried on failure
		return false
	})
}

// In a new cluster the first leader may get a command before every voter has registered its level.
func TestNewClusterAcceptsCurrentLevel(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		for range 3 {
			w.add("", 3)
		}
		var proposing sync.WaitGroup
		for _, node := range w.all() {
			c := node.start().up()
			proposing.Go(func() {
				_, err := c.Propose(t.Context(), state.Command{Actor: "test", Change: &state.ClearKeyvals{Zone: "z"}})
				for errors.As(err, new(*NoQuorumError)) {
					_, err = c.Propose(t.Context(), state.Command{Actor: "test", Change: &state.ClearKeyvals{Zone: "z"}})
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		proposing.Wait()
	})
}
