package node

import (
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/upstream"
)

func addition(name config.UpstreamKey, server string) *consensus.AddServer {
	s := config.ServerLine{Address: server, ServerParams: config.DefaultServerParams()}
	return &consensus.AddServer{Target: consensus.Target{Upstream: name, ID: serverID(name, &s)}, Server: s}
}

// Only changed parts are converted again, and an unchanged state yields no update.
func TestOverlayOfState(t *testing.T) {
	t.Parallel()
	a := testState{state: &consensus.State{}}
	var o overlayBuilder
	step := func(wantChanged bool) upstream.Overlay {
		t.Helper()
		next, changed, err := o.build(a.state)
		if err != nil || changed != wantChanged {
			t.Errorf("changed %t, %v", changed, err)
		}
		return next
	}
	if first := step(true); first.Index != 1 || len(first.Upstreams) != 0 {
		t.Errorf("%+v", first)
	}
	step(false)
	a.mustApply(t, addition("u", "10.0.0.1:80"))
	a.mustApply(t, addition("v", "10.0.0.1:80"))
	two := step(true)
	a.mustApply(t, &consensus.CreateKey{ID: 1, Secret: make(consensus.Secret, 32)})
	step(false)
	a.mustApply(t, addition("v", "10.0.0.2:80"))
	three := step(true)
	if &two.Upstreams["u"].Added[0] != &three.Upstreams["u"].Added[0] || len(three.Upstreams["v"].Added) != 2 || three.Index <= two.Index {
		t.Errorf("%+v", three)
	}
	a.mustApply(t, &consensus.RemoveServer{Target: addition("u", "10.0.0.1:80").Target})
	if last := step(true); len(last.Upstreams) != 1 {
		t.Errorf("%+v", last)
	}
	a = testState{state: &consensus.State{}} // a newly formed cluster
	if again := step(true); again.Index <= three.Index {
		t.Errorf("index %d after %d", again.Index, three.Index)
	}
}

// Unchanged servers are not converted again, and all stay in creation order.
func TestOverlayReusesUnchangedServers(t *testing.T) {
	t.Parallel()
	a := testState{state: &consensus.State{}}
	var o overlayBuilder
	step := func() (list []string, added []upstream.Addition) {
		t.Helper()
		next, _, err := o.build(a.state)
		if err != nil {
			t.Error(err)
		}
		added = next.Upstreams["u"].Added
		for i := range added {
			list = append(list, fmt.Sprintf("%s=%d", added[i].Server.Name, added[i].Server.Weight))
		}
		return list, added
	}
	for _, n := range []int{5, 1, 4, 2, 3} {
		a.mustApply(t, addition("u", fmt.Sprintf("10.0.0.%d:80", n)))
	}
	_, before := step()
	a.mustApply(t, &consensus.RemoveServer{Target: addition("u", "10.0.0.4:80").Target})
	heavy := 7
	a.mustApply(t, &consensus.EditServer{Target: addition("u", "10.0.0.2:80").Target, Edit: config.ServerEdit{Weight: &heavy}})
	a.mustApply(t, addition("u", "10.0.0.6:80"))
	got, after := step()
	if want := "[10.0.0.5:80=1 10.0.0.1:80=1 10.0.0.2:80=7 10.0.0.3:80=1 10.0.0.6:80=1]"; fmt.Sprint(got) != want {
		t.Errorf("%v, not %s", got, want)
	}
	same := func(a, b int) bool { return &before[a].Server.Addrs[0] == &after[b].Server.Addrs[0] }
	if !same(0, 0) || !same(1, 1) || same(3, 2) || !same(4, 3) {
		t.Error("what is the same is translated anew, or what is not is taken for the same")
	}
	a.mustApply(t, &consensus.RaiseEpoch{To: 3}) // the same indexes may now refer to another log
	if _, again := step(); &again[0].Server.Addrs[0] == &after[0].Server.Addrs[0] {
		t.Error("what was agreed on in another log is taken over")
	}
}

// A server committed by another version that this one cannot parse is omitted, with an error.
func TestOverlaySkipsUnparsableAddress(t *testing.T) {
	t.Parallel()
	a := testState{state: &consensus.State{}}
	a.mustApply(t, &consensus.Batch{addition("u", "10.0.0.1:99999"), addition("u", "10.0.0.2:80")})
	next, _, err := new(overlayBuilder).build(a.state)
	if err == nil || !strings.Contains(err.Error(), `server "10.0.0.1:99999" that was added to upstream "u": invalid port`) {
		t.Error(err)
	}
	if added := next.Upstreams["u"].Added; len(added) != 1 || added[0].Server.Name != "10.0.0.2:80" {
		t.Errorf("%+v", added)
	}
}

// Each DNS answer is reported as changed once.
func TestAnswersChanged(t *testing.T) {
	t.Parallel()
	a := testState{state: &consensus.State{}}
	var o overlayBuilder
	put := func(host, service string, r ...config.Record) {
		q := consensus.Question{Upstream: "u", Question: config.Question{Host: host, Service: service}}
		a.mustApply(t, &consensus.PutAnswer{Question: q, Records: r})
	}
	one := netip.MustParseAddr("10.0.0.1")
	put("a.example", "", config.Record{Addrs: []netip.Addr{one}})
	put("b.example", "http", config.Record{Target: "t", Port: 81, Priority: 1, Weight: 2, Addrs: []netip.Addr{one}})
	if !o.answersChanged(a.state) {
		t.Error("answers are no news")
	}
	put("a.example", "", config.Record{Addrs: []netip.Addr{one}})
	if o.answersChanged(a.state) {
		t.Error("said again")
	}
	put("a.example", "")
	if !o.answersChanged(a.state) {
		t.Error("an answer without addresses is no news")
	}
}

// Ten thousand servers in a hundred upstreams use little memory, and changing one is fast.
func TestOverlayWithManyServers(t *testing.T) {
	a := testState{state: &consensus.State{}}
	before := heapInUse()
	for u := range 100 {
		batch := &consensus.Batch{}
		for s := range 100 {
			*batch = append(*batch, addition(config.UpstreamKey(fmt.Sprint("u", u)), fmt.Sprintf("10.0.%d.%d:80", u, s)))
		}
		a.mustApply(t, batch)
	}
	var o overlayBuilder
	if _, _, err := o.build(a.state); err != nil {
		t.Fatal(err)
	}
	if took := heapInUse() - before; took > 30<<20 {
		t.Errorf("%d MB", took>>20)
	}
	a.mustApply(t, addition("u7", "10.9.9.9:80"))
	if n := testing.AllocsPerRun(1, func() {
		if _, changed, err := o.build(a.state); !changed || err != nil {
			t.Error("nothing changed", err)
		}
		delete(o.edits, "u7") // once more
	}); n > 2000 {
		t.Errorf("%v allocations for one of 10,000 servers", n)
	}
	runtime.KeepAlive(a)
}

// Adding, changing or removing one of ten thousand servers in an upstream allocates nothing per other server.
func TestOneOfManyServersCostsLittle(t *testing.T) {
	const many, most = 10_000, 400
	name := func(n int) string { return fmt.Sprintf("10.0.%d.%d:80", n>>8, n&255) }
	a := testState{state: &consensus.State{}}
	batch := &consensus.Batch{}
	for n := range many {
		if *batch = append(*batch, addition("u", name(n))); n%1000 == 999 {
			a.mustApply(t, batch)
			batch = &consensus.Batch{}
		}
	}
	var o overlayBuilder
	step := func() int {
		next, changed, err := o.build(a.state)
		if !changed || err != nil {
			t.Fatal(changed, err)
		}
		return len(next.Upstreams["u"].Added)
	}
	if n := step(); n != many {
		t.Fatal(n)
	}
	n, weight := many, 1
	conf := &config.Upstream{Name: "u", Zone: "u"}
	for _, tt := range []struct {
		what   string
		change func(e *upstreamEditor) (consensus.Change, error)
		want   func() int
	}{
		{"add", func(e *upstreamEditor) (consensus.Change, error) { n++; return e.addServer([]string{name(n)}) }, func() int { return n }},
		{"set", func(e *upstreamEditor) (consensus.Change, error) {
			weight++
			return e.setParams(name(7), []string{fmt.Sprint("weight=", weight)})
		}, func() int { return n }},
		{"order", func(e *upstreamEditor) (consensus.Change, error) {
			weight++
			return e.setAdminState(name(7), "drain", fmt.Sprint(weight))
		}, func() int { return n }},
		{"remove", func(e *upstreamEditor) (consensus.Change, error) { n--; return e.removeServer(name(n + 1)) }, func() int { return n }},
	} {
		allocations := testing.AllocsPerRun(5, func() {
			e, err := newUpstreamEditor(conf, a.state)
			if err != nil {
				t.Fatal(err)
			}
			change, err := tt.change(e)
			if err != nil {
				t.Fatal(err)
			}
			a.mustApply(t, change)
			if got := step(); got != tt.want() {
				t.Fatalf("%s: %d servers, want %d", tt.what, got, tt.want())
			}
		})
		if allocations > most {
			t.Errorf("%s: %v allocations", tt.what, allocations)
		}
	}
}

func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// Rings are converted according to their keys' states.
func TestKeyRingConversion(t *testing.T) {
	t.Parallel()
	a := testState{state: &consensus.State{}}
	secret := func(n byte) consensus.Secret { return slices.Repeat(consensus.Secret{n}, 32) }
	if keys, err := stickyKeys(nil, secret(9)); err != nil || !keys.CanEncrypt() {
		t.Error("nothing seals before there is a ring", err)
	}
	for ring := consensus.StickyRing; ring <= consensus.TicketRing; ring++ {
		for n := range byte(4) {
			a.mustApply(t, &consensus.CreateKey{Ring: ring, ID: uint16(n), Secret: secret(n)})
			if n < 3 {
				a.mustApply(t, &consensus.ActivateKey{Ring: ring, ID: uint16(n)})
			}
		}
	}
	keys, err := stickyKeys(a.state.Ring(consensus.StickyRing), secret(9))
	if err != nil || !keys.CanEncrypt() {
		t.Error(err)
	}
	var order []byte
	for _, k := range ticketKeys(a.state.Ring(consensus.TicketRing)) {
		order = append(order, k[0])
	}
	if want := []byte{2, 1, 0, 3}; !slices.Equal(order, want) {
		t.Errorf("ticket keys in the order %v, not %v", order, want)
	}
	if got := ticketKeys(nil); got != nil {
		t.Error(got)
	}
	if _, err := stickyKeys(consensus.Ring{{ID: 7, State: consensus.KeyActive, Secret: secret(1)[:31]}}, nil); err == nil || err.Error() != "sticky key 7 has 31 bytes, not 32" {
		t.Error(err)
	}
}
