package node

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/errorlog"
)

// One node resolves and proposes, one confirms, and the others wait. Without a committed answer or a leader, each node
// resolves by itself.
func TestDNSRoles(t *testing.T) {
	t.Parallel()
	s := consensus.Question{Upstream: "app", Question: config.Question{Host: "app.example"}}
	nodes := []string{"a", "b", "c", "d", "e"}
	first, second := chooseResolvers(s, nodes)
	slices.Reverse(nodes)
	if f2, s2 := chooseResolvers(s, nodes); first == second || f2 != first || s2 != second {
		t.Errorf("%s, %s; in another order %s, %s", first, second, f2, s2)
	}
	for _, self := range nodes {
		for _, c := range []struct{ agreed, forsaken bool }{{true, false}, {false, false}, {true, true}, {false, true}} {
			want := roleNone
			if !c.agreed || c.forsaken {
				want = roleResolve | roleApply
			}
			switch {
			case c.forsaken:
			case self == first:
				want |= roleResolve | rolePropose
			case self == second:
				want |= roleResolve | roleConfirm
			}
			if got := dnsRoleOf(self, first, second, c.agreed, c.forsaken); got != want {
				t.Errorf("%s of %s, %s; %+v: %b, want %b", self, first, second, c, got, want)
			}
		}
	}
	if f, s := chooseResolvers(s, []string{"a"}); f != "a" || s != "" {
		t.Errorf("alone: %q, %q", f, s)
	}
	shares := map[string]int{}
	for i := range 1000 {
		f, _ := chooseResolvers(consensus.Question{Upstream: "app", Question: config.Question{Host: fmt.Sprintf("app%d.example", i)}}, nodes)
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
	a, b := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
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
	state   *consensus.State
	refused int
}

func (a *fakeLog) propose(_ context.Context, c consensus.Command) (consensus.Result, error) {
	next, result := a.state.Apply(c, a.state.Index()+1, time.Now())
	if a.state = next; result.Code != consensus.Accepted {
		a.refused++
	}
	return result, nil
}

// newFakeLog returns a log with two nodes, the first named one, and a committed answer.
func newFakeLog(t *testing.T, one string, s consensus.Question, records []config.Record) *fakeLog {
	t.Helper()
	a := &fakeLog{state: &consensus.State{}}
	answer := &consensus.PutAnswer{Question: s, Resolver: consensus.NodeID(one), Records: records}
	changes := []consensus.Change{answer}
	for i, id := range []string{one, strings.Repeat("b", 32)} {
		key := bytes.Repeat([]byte{byte(i)}, ed25519.PublicKeySize)
		changes = append(changes, &consensus.JoinNode{ID: consensus.NodeID(id), Name: id, PublicKey: key, Addr: "10.0.0.1:1", Boot: 1})
	}
	for _, c := range changes {
		if r, err := a.propose(t.Context(), consensus.Command{Change: c}); err != nil || r.Code != consensus.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
	}
	return a
}

// An answer that removes many servers is committed only if another node got the same. That node is queried first, so no
// log entry is wasted.
func TestMassRemovalNeedsConfirmation(t *testing.T) {
	t.Parallel()
	s := consensus.Question{Upstream: "app", Question: config.Question{Host: "app.example"}}
	addrs := func(n byte) (list []config.Record) {
		for i := range n {
			list = append(list, config.Record{Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, i})}})
		}
		return list
	}
	self, other := strings.Repeat("a", 32), strings.Repeat("b", 32)
	for _, c := range []struct {
		name    string
		says    dnsResult
		err     error
		settled bool
	}{
		{"the same", dnsResult{Known: true, Records: addrs(1)}, nil, true},
		{"something else", dnsResult{Known: true}, nil, false},
		{"what it knew before", dnsResult{Known: true, Failing: true, Records: addrs(1)}, nil, false},
		{"nothing", dnsResult{}, nil, false},
		{"not there", dnsResult{}, errors.New("no route"), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			stderr, agreed := &output{}, newFakeLog(t, self, s, addrs(4))
			coordinator := &dnsCoordinator{
				self: self, alive: func() []string { return []string{self, other} }, loggedUnconfirmed: map[consensus.Question]bool{},
				log:     errorlog.NewFunc(errorlog.Info, func(_ errorlog.Level, _ uint64, message string) { fmt.Fprintln(stderr, message) }),
				state:   func() *consensus.State { return agreed.state },
				propose: agreed.propose,
				call: func(_ context.Context, node string, _ []byte) ([]byte, error) {
					if node != other {
						t.Errorf("%s is asked", node)
					}
					body, err := json.Marshal(c.says)
					return body, errors.Join(err, c.err)
				},
			}
			for range 2 {
				if got := coordinator.proposeAnswer(t.Context(), s, discovery.Update{Records: addrs(1)}); got != c.settled {
					t.Errorf("settled: %v", got)
				}
			}
			for range 2 {
				if !coordinator.proposeAnswer(t.Context(), s, discovery.Update{Records: addrs(5)}) {
					t.Error("what takes nothing away is doubtful")
				}
			}
			if agreed.refused > 0 {
				t.Errorf("%d entries of the log in vain", agreed.refused)
			}
			if n := strings.Count(stderr.String(), "DNS answers for app.example are followed again"); n == 1 == c.settled || n > 1 {
				t.Errorf("the end of it was told %d times", n)
			}
			if n := strings.Count(stderr.String(), "removes more than half of the servers"); n == 1 == c.settled || n > 1 {
				t.Errorf("told %d times", n)
			}
		})
	}
}

// A node waits ten seconds for a leader before it resolves by itself, and stops as soon as there is one.
func TestLeaderlessTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		led := true
		c := &dnsCoordinator{hasLeader: func() bool { return led }, maxLeaderless: leaderlessTimeout}
		for _, step := range []struct {
			after time.Duration
			led   bool
			want  bool
		}{{0, false, false}, {leaderlessTimeout - 1, false, false}, {1, false, true}, {time.Hour, false, true}, {1, true, false}, {time.Hour, true, false}, {leaderlessTimeout - 1, false, false}, {1, false, true}} {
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
	s, own := appQuery(), []config.Record{{Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}}
	agreed := []config.Record{{Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.0.3")}}}
	f, logged := newLeaderlessSync(t, s, agreed)
	ns := dnstest.Start(t)
	ns.SetHost("app.example", 1, "10.0.0.1")
	resolver := &config.Resolver{Servers: []string{ns.Addr}, NoIPv6: true}
	f.setWatches([]lb.Query{{Upstream: s.Upstream, Query: config.Query{Question: s.Question, Resolver: resolver, Timeout: time.Second}}})
	holds := func(want []config.Record) func() bool {
		return func() bool {
			records, _ := f.activeRecords(f.watches[s])
			return sameRecords(records, want)
		}
	}
	eventually(t, "its own answer", holds(own))
	f.dns.hasLeader = func() bool { return true }
	f.reassignDNSRoles()
	if !holds(agreed)() {
		t.Error("what was agreed on is not in force")
	}
	ns.On("app.example", "A", dnstest.Response{Rcode: dnstest.ServerFailure})
	f.dns.hasLeader = func() bool { return false }
	f.reassignDNSRoles()
	logged.wait(t, `(2: Server failure) in upstream "app", addresses known: 2`)
	if !holds(agreed)() {
		t.Error("what the node heard before is in force")
	}
}

// A change in the number of failing SRV targets is not logged again.
func TestDNSErrorIsLoggedOnce(t *testing.T) {
	t.Parallel()
	s := appQuery()
	f, logged := newLeaderlessSync(t, s, nil)
	known := &dnsWatch{query: lb.Query{Upstream: s.Upstream, Query: config.Query{Question: s.Question}}}
	failed := func(code discovery.Code) error { return &discovery.Error{Code: code} }
	for _, err := range []error{
		failed(discovery.TimedOut), fmt.Errorf("%w, and 3 more", failed(discovery.TimedOut)),
		fmt.Errorf("target one.example: %w", failed(discovery.TimedOut)), failed(discovery.ServerFailure), nil, nil,
	} {
		f.onDNSUpdate(known, discovery.Update{Records: []config.Record{{}}, Err: err})
	}
	for _, line := range []struct {
		text string
		want int
	}{{"(110: Operation timed out)", 1}, {"(2: Server failure)", 1}, {"could not be resolved", 2}, {"is resolved again", 1}} {
		if n := strings.Count(logged.String(), line.text); n != line.want {
			t.Errorf("%q was told %d times:\n%s", line.text, n, logged)
		}
	}
}

// newLeaderlessSync returns the clusterSync and log of a node that has a committed answer, no resolver role and no
// leader.
func newLeaderlessSync(t *testing.T, s consensus.Question, records []config.Record) (*clusterSync, *output) {
	t.Helper()
	logged := &output{}
	f := newClusterSync(discovery.New(), errorlog.NewFunc(errorlog.Notice, func(_ errorlog.Level, _ uint64, message string) { fmt.Fprintln(logged, message) }))
	var err error
	if f.balancer, err = lb.New(lb.Options{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		f.close()
		if err := f.balancer.Close(); err != nil {
			t.Error(err)
		}
	})
	a := testState{state: &consensus.State{}}
	a.mustApply(t, &consensus.PutAnswer{Question: s, Records: records})
	f.dns = &dnsCoordinator{
		self: "c", alive: func() []string { return []string{"a", "b"} }, state: func() *consensus.State { return a.state },
		hasLeader: func() bool { return false }, leaderSeen: time.Now(), maxLeaderless: 1, wakeup: make(chan struct{}, 1), loggedUnconfirmed: map[consensus.Question]bool{},
	}
	return f, logged
}
