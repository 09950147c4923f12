package poolsync

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/lb"
)

// One node resolves and proposes, one confirms, and the others wait. Without a committed answer or a leader, each node
// resolves by itself.
func TestDNSRoles(t *testing.T) {
	t.Parallel()
	s := state.DNSQuery{Upstream: "app", Question: config.Question{Host: "app.example"}}
	nodes := []string{"a", "b", "c", "d", "e"}
	first, second := chooseResolverNodes(queryHash(s), nodes)
	slices.Reverse(nodes)
	if f2, s2 := chooseResolverNodes(queryHash(s), nodes); first == second || f2 != first || s2 != second {
		t.Errorf("%s, %s; in another order %s, %s", first, second, f2, s2)
	}
	for _, self := range nodes {
		for _, c := range []struct{ committed, leaderless bool }{{true, false}, {false, false}, {true, true}, {false, true}} {
			want := roleNone
			if !c.committed || c.leaderless {
				want = rolePerformLookup | roleUseLocalResult
			}
			switch {
			case c.leaderless:
			case self == first:
				want |= rolePerformLookup | roleProposeResult
			case self == second:
				want |= rolePerformLookup | roleConfirmResult
			}
			if got := lookupRoleOf(self, first, second, c.committed, c.leaderless); got != want {
				t.Errorf("%s of %s, %s; %+v: %b, want %b", self, first, second, c, got, want)
			}
		}
	}
	if f, s := chooseResolverNodes(queryHash(s), []string{"a"}); f != "a" || s != "" {
		t.Errorf("alone: %q, %q", f, s)
	}
	shares := map[string]int{}
	for i := range 1000 {
		f, _ := chooseResolverNodes(queryHash(state.DNSQuery{Upstream: "app", Question: config.Question{Host: fmt.Sprintf("app%d.example", i)}}), nodes)
		shares[f]++
	}
	for _, id := range nodes {
		if shares[id] < 100 {
			t.Errorf("%v", shares)
		}
	}
}

// Order and duplicates do not matter.
func TestSameRecords(t *testing.T) {
	t.Parallel()
	a := netip.MustParseAddr("10.0.0.1")
	b := netip.MustParseAddr("10.0.0.2")
	one := []config.Record{{Addrs: []netip.Addr{a, b}}}
	for _, c := range []struct {
		other []config.Record
		same  bool
	}{
		{[]config.Record{{Addrs: []netip.Addr{b, a, b}}}, true},
		{[]config.Record{{Addrs: []netip.Addr{a}}}, false},
		{[]config.Record{{Addrs: []netip.Addr{a, b}, Port: 1}}, false},
		{nil, false},
	} {
		if got := sameRecords(one, c.other); got != c.same {
			t.Errorf("%v: %v", c.other, got)
		}
	}
}

// fakeLog applies proposals to a state without Raft.
type fakeLog struct {
	state   *state.State
	refused int
}

func (a *fakeLog) propose(_ context.Context, c state.Command) (state.Result, error) {
	next, result := a.state.Apply(c, a.state.Index()+1, time.Now())
	a.state = next
	if result.Code != state.Accepted {
		a.refused++
	}
	return result, nil
}

// newFakeLog returns the log of a cluster with the given nodes.
func newFakeLog(t *testing.T, ids []string) *fakeLog {
	t.Helper()
	a := &fakeLog{state: &state.State{}}
	var changes []state.Change
	for i, id := range ids {
		key := bytes.Repeat([]byte{byte(i)}, ed25519.PublicKeySize)
		changes = append(changes, &state.JoinNode{ID: state.NodeID(id), Name: id, PublicKey: key, Addr: "10.0.0.1:1", Boot: 1})
	}
	for _, c := range changes {
		if r, err := a.propose(t.Context(), state.Command{Change: c}); err != nil || r.Code != state.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
	}
	return a
}

// A node waits ten seconds for a leader before it resolves by itself, and stops as soon as there is one.
func TestLeaderlessTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		led := true
		c := &coordinator{hasLeader: func() bool { return led }, leaderlessTimeout: leaderlessTimeout}
		for _, step := range []struct {
			after time.Duration
			led   bool
			want  bool
		}{
			{0, false, false},
			{leaderlessTimeout - 1, false, false},
			{1, false, true},
			{time.Hour, false, true},
			{1, true, false},
			{time.Hour, true, false},
			{leaderlessTimeout - 1, false, false},
			{1, false, true},
		} {
			time.Sleep(step.after)
			led = step.led
			if got := c.isLeaderless(); got != step.want {
				t.Errorf("%+v: %v", step, got)
			}
		}
	})
}

// A node that has to resolve by itself again does not reuse its old result, since the committed answer is newer.
func TestStaleLocalDNSResultIsDropped(t *testing.T) {
	t.Parallel()
	s := appQuery()
	own := []config.Record{{Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}}
	committed := []config.Record{{Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.0.3")}}}
	pools, logged := newLeaderlessService(t, s, committed)
	ns := dnstest.Start(t)
	ns.SetHost("app.example", 1, "10.0.0.1")
	resolver := &config.Resolver{Servers: []string{ns.Addr}, NoIPv6: true}
	pools.SetDNSWatches([]lb.DNSQuery{{Upstream: s.Upstream, Query: config.Query{Question: s.Question, Resolver: resolver, Timeout: time.Second}}})
	holds := func(want []config.Record) func() bool {
		return func() bool {
			records, _ := pools.activeRecords(pools.watches[s])
			return sameRecords(records, want)
		}
	}
	simnode.Eventually(t, "its own answer", holds(own))
	pools.coordinator.hasLeader = func() bool { return true }
	pools.ReassignLookupRoles()
	if !holds(committed)() {
		t.Error("what was agreed on is not in force")
	}
	ns.On("app.example", "A", dnstest.Response{Rcode: dnstest.ServerFailure})
	pools.coordinator.hasLeader = func() bool { return false }
	pools.ReassignLookupRoles()
	logged.Wait(t, `(2: Server failure) in upstream "app", addresses known: 2`)
	if !holds(committed)() {
		t.Error("what the node heard before is in force")
	}
}

// When a leader is elected, the committed answer may be older than a node's own result. The node keeps its result until
// the committed answer equals it, or for handoverTimeout if its name server has a different view.
func TestLocalResultIsKeptUntilCommitted(t *testing.T) {
	t.Parallel()
	at := func(addr string) []config.Record {
		return []config.Record{{Addrs: []netip.Addr{netip.MustParseAddr(addr)}}}
	}
	type step struct {
		timeout         time.Duration
		committed, want string
	}
	const older, own, other = "10.0.0.1", "10.0.0.2", "10.0.0.3"
	for name, steps := range map[string][]step{
		"committed":       {{time.Hour, older, own}, {time.Hour, own, own}, {time.Hour, other, other}},
		"never committed": {{time.Hour, older, own}, {time.Hour, other, own}, {0, other, other}},
	} {
		q := appQuery()
		pools, _ := newLeaderlessService(t, q, at(older))
		watch := &queryWatch{query: lb.DNSQuery{Upstream: q.Upstream, Query: config.Query{Question: q.Question}}, stopLookups: func() {}}
		pools.watches = map[state.DNSQuery]*queryWatch{q: watch}
		pools.ReassignLookupRoles()
		pools.onLookupUpdate(watch, discovery.WatchUpdate{Records: at(own)})
		c := pools.coordinator
		c.hasLeader = func() bool { return true }
		for _, step := range steps {
			raft := simnode.State{State: &state.State{}}
			raft.MustApply(t, &state.PutDNSAnswer{DNSQuery: q, Records: at(step.committed)})
			c.committedState = func() *state.State { return raft.State }
			c.handoverTimeout = step.timeout
			pools.ReassignLookupRoles()
			if got, _ := pools.activeRecords(watch); !sameRecords(got, at(step.want)) {
				t.Errorf("%s: %+v: got %v", name, step, got)
			}
		}
	}
}

// When the leader is lost, a node whose lookups have been failing keeps the committed servers, not its own older ones.
func TestFailingNodeKeepsCommittedServers(t *testing.T) {
	t.Parallel()
	at := func(addr string) []config.Record {
		return []config.Record{{Addrs: []netip.Addr{netip.MustParseAddr(addr)}}}
	}
	s := appQuery()
	pools, _ := newLeaderlessService(t, s, at("10.0.0.2"))
	watch := &queryWatch{query: lb.DNSQuery{Upstream: s.Upstream, Query: config.Query{Question: s.Question}}, role: rolePerformLookup | roleUseLocalResult}
	for _, step := range []struct {
		local   string
		failure discovery.FailureExtent
		want    string
	}{{"10.0.0.1", discovery.TotalFailure, "10.0.0.2"}, {"10.0.0.3", discovery.NoFailure, "10.0.0.3"}, {"10.0.0.3", discovery.TotalFailure, "10.0.0.3"}} {
		pools.onLookupUpdate(watch, discovery.WatchUpdate{Records: at(step.local), Failure: step.failure})
		if got, _ := pools.activeRecords(watch); !sameRecords(got, at(step.want)) {
			t.Errorf("%+v: %v", step, got)
		}
	}
}

// A change in the number of failing SRV targets is not logged again.
func TestDNSErrorIsLoggedOnce(t *testing.T) {
	t.Parallel()
	s := appQuery()
	pools, logged := newLeaderlessService(t, s, nil)
	known := &queryWatch{query: lb.DNSQuery{Upstream: s.Upstream, Query: config.Query{Question: s.Question}}}
	failed := func(code discovery.ErrorCode) error { return &discovery.Error{Code: code} }
	for _, err := range []error{
		failed(discovery.TimedOut), fmt.Errorf("%w, and 3 more", failed(discovery.TimedOut)),
		fmt.Errorf("target one.example: %w", failed(discovery.TimedOut)), failed(discovery.ServerFailure), nil, nil,
	} {
		pools.onLookupUpdate(known, discovery.WatchUpdate{Records: []config.Record{{}}, Err: err})
	}
	for _, line := range []struct {
		text string
		want int
	}{{"(110: Operation timed out)", 1}, {"(2: Server failure)", 1}, {"could not be resolved", 2}, {"resolves again after", 1}} {
		if n := strings.Count(logged.String(), line.text); n != line.want {
			t.Errorf("%q was told %d times:\n%s", line.text, n, logged)
		}
	}
}

// newLeaderlessService returns the Service and log of a node that has a committed answer, no resolver role and no
// leader.
func newLeaderlessService(t *testing.T, s state.DNSQuery, records []config.Record) (*Service, *simnode.Output) {
	t.Helper()
	logged := &simnode.Output{}
	log := errorlog.NewFuncLogger(errorlog.Notice, func(_ errorlog.Level, _ uint64, message string) { fmt.Fprintln(logged, message) })
	balancer, err := lb.New(lb.Options{})
	if err != nil {
		t.Fatal(err)
	}
	pools := New(Options{Balancer: balancer, Resolver: discovery.New(), Log: log})
	t.Cleanup(func() {
		pools.Close()
		if err := balancer.Close(); err != nil {
			t.Error(err)
		}
	})
	a := simnode.State{State: &state.State{}}
	a.MustApply(t, &state.PutDNSAnswer{DNSQuery: s, Records: records})
	pools.coordinator = &coordinator{
		selfID:            "c",
		aliveNodeIDs:      func() []string { return []string{"a", "b"} },
		currentNodeIDs:    func() []string { return []string{"a", "b"} },
		committedState:    func() *state.State { return a.State },
		hasLeader:         func() bool { return false },
		lastLeaderSeen:    time.Now(),
		leaderlessTimeout: 1,
		wakeup:            make(chan struct{}, 1),
	}
	return pools, logged
}

func TestPanicInRoleAssignmentReleasesLocks(t *testing.T) {
	t.Parallel()
	q := appQuery()
	pools, _ := newLeaderlessService(t, q, nil)
	pools.watches = map[state.DNSQuery]*queryWatch{q: {}}
	pools.coordinator.committedState = func() *state.State { panic("injected") }
	func() {
		defer func() { _ = recover() }()
		pools.ReassignLookupRoles()
		t.Error("no panic")
	}()
	if !pools.mu.TryLock() {
		t.Error("the mutex is still held")
	}
	pools.mu.Unlock()
}
