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
)

// futureChange is a change of the next level, as a later version might define.
type futureChange struct{ MarkSeeded }

// futureKinds returns the kinds that such a version supports.
func futureKinds() kindTable { return append(kinds(), kindFor[futureChange](100, Level+1)) }

func futureCommand(upstream config.UpstreamKey) Command {
	return Command{Actor: "test", Change: &futureChange{MarkSeeded{Upstream: upstream}}}
}

func TestLevels(t *testing.T) {
	t.Parallel()
	if kinds().maxLevel() != Level {
		t.Errorf("the newest kind has level %d, the program %d", kinds().maxLevel(), Level)
	}
	text, err := os.ReadFile("../docs/formats.md")
	if err != nil || !strings.Contains(string(text), fmt.Sprintf("\n| %d | ", Level)) {
		t.Errorf("docs/formats.md does not tell of level %d, %v", Level, err)
	}
	v := futureKinds()
	for _, c := range []struct {
		change Change
		want   uint16
	}{
		{&RaiseEpoch{}, levelFirst},
		{&futureChange{}, Level + 1},
		{&Batch{&RaiseEpoch{}, &futureChange{}}, Level + 1},
	} {
		if level, err := v.level(c.change); err != nil || level != c.want {
			t.Errorf("%T has level %d, %v", c.change, level, err)
		}
	}
	if _, err := kinds().level(&Batch{&futureChange{}}); err == nil {
		t.Error("an older program knows the level of a newer kind")
	}
}

// The cluster's level is the lowest among its members.
func TestClusterLevel(t *testing.T) {
	t.Parallel()
	s := &State{}
	table := func(levels ...uint16) *State {
		s := &State{}
		for i, level := range levels {
			id := NodeID(strings.Repeat(string('a'+rune(i)), 32))
			s.nodes = s.nodes.with(id, Node{Name: "lb" + string('1'+rune(i)), Level: level})
		}
		return s
	}
	gone := table(3, 1)
	if s, _ = gone.Apply(Command{Change: &RemoveNode{ID: NodeID(strings.Repeat("b", 32))}}, 1, time.UnixMilli(5)); s.Level() != 3 {
		t.Errorf("a node that was removed counts: level %d", s.Level())
	}
	for _, c := range []struct {
		state *State
		agree uint16
		older []string // for level 3
	}{
		{table(), 1, nil},
		{table(0, 3), 1, []string{"lb1"}},
		{table(3, 2, 1), 1, []string{"lb2", "lb3"}},
		{table(3, 4), 3, nil},
	} {
		var e *LevelError
		errors.As(c.state.checkLevel(3, nil), &e)
		if c.state.Level() != c.agree || (e == nil) != (c.older == nil) || e != nil && !slices.Equal(e.Older, c.older) {
			t.Errorf("level %d, older %+v; want %d, %q", c.state.Level(), e, c.agree, c.older)
		}
	}
	if got := fmt.Sprintf("%.1s", table(2, 3, 1).OutdatedNodes()); got != "[a c]" {
		t.Errorf("older than another are %s", got)
	}
	if err := table(3).checkLevel(3, []server{{id: "x"}}); err == nil {
		t.Error("a server that has not told its level counts for nothing")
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
				node.o.kinds = futureKinds()
			}
			node.start()
		}
		w.waitStable()
		old := w.all()[0]
		for _, leads := range w.all() {
			w.makeLeader(leads)
			for _, asked := range w.all()[1:] {
				_, err := asked.up().Propose(t.Context(), futureCommand("app"))
				if e := (*LevelError)(nil); !errors.As(err, &e) || !slices.Equal(e.Older, []string{old.o.Name}) {
					t.Errorf("%s: %v", asked.o.Name, err)
				}
				// The leader also checks, in case the proposing node does not know.
				entry, _ := futureKinds().encode(&Command{Change: &futureChange{}})
				_, err = asked.up().callLeader(t.Context(), rpcRequest{Kind: rpcPropose, Entry: entry}, time.Second)
				if e := (*LevelError)(nil); !errors.As(err, &e) || !strings.Contains(err.Error(), old.o.Name) {
					t.Errorf("%s, while %s leads: %v", asked.o.Name, leads.o.Name, err)
				}
				if r, err := asked.up().Propose(t.Context(), addServer(1)); err != nil || r.Code != Accepted {
					t.Errorf("an old command: %+v, %v", r, err)
				}
			}
		}
		w.eventually("the same state everywhere", w.statesEqual)
		if why := old.up().Status().Stopped; why != "" {
			t.Errorf("a newer command came into the log: %s", why)
		}
		old.stop()
		old.o.kinds = futureKinds()
		old.start()
		w.eventually("a newer command is taken", func() bool {
			r, err := old.up().Propose(t.Context(), futureCommand("app"))
			return err == nil && r.Code == Accepted
		})
		w.eventually("the same state everywhere", w.statesEqual)
		if e, _ := old.up().State().Upstream("app"); !e.Seeded || old.up().State().Level() != Level+1 {
			t.Errorf("level %d, %+v", old.up().State().Level(), e)
		}
	})
}

// The leader's own changes also wait for upgrades, without blocking other changes.
func TestTheLeaderWaitsForOlderNodes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		next := kinds()
		for i := range next {
			if next[i].number == kindActivateKey { // pretend that it is new
				next[i].level = Level + 1
			}
		}
		w := newNetwork(t)
		for i := range 3 {
			node := w.add(t.TempDir(), 3)
			if i > 0 {
				node.o.kinds = next
			}
			node.start()
		}
		w.waitStable()
		old, leader := w.all()[0], w.all()[1]
		w.makeLeader(leader)
		key := NewKey(leader.up().State().Ring(StickyRing))
		if r, err := leader.up().Propose(t.Context(), Command{Change: &CreateKey{Ring: StickyRing, ID: key.ID, Secret: key.Secret}}); err != nil || r.Code != Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
		state := func() KeyState {
			for _, k := range leader.up().State().Ring(StickyRing) {
				if k.ID == key.ID {
					return k.State
				}
			}
			return ""
		}
		<-time.After(time.Minute)
		if got := state(); got != KeyNext {
			t.Errorf("the key is %q while a node is older", got)
		}
		old.stop()
		old.o.kinds = next
		old.start()
		w.eventually("the key is in use", func() bool { return state() == KeyActive })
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
				_, err := c.Propose(t.Context(), Command{Actor: "test", Change: &ClearKeyvals{Zone: "z"}})
				for errors.As(err, new(*NoQuorumError)) {
					_, err = c.Propose(t.Context(), Command{Actor: "test", Change: &ClearKeyvals{Zone: "z"}})
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		proposing.Wait()
	})
}
