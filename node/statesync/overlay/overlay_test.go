package overlay

import (
	"fmt"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/upstream"
)

func addition(name config.UpstreamKey, server string) *state.AddServer {
	s := config.ServerLine{Address: server, ServerParams: config.DefaultServerParams()}
	return &state.AddServer{Target: state.Target{Upstream: name, ID: ServerID(name, &s)}, Server: s}
}

// Only changed parts are converted again, and an unchanged state yields no update.
func TestOverlayOfState(t *testing.T) {
	t.Parallel()
	a := testState{state: &state.State{}}
	var o Builder
	step := func(wantChanged bool) upstream.Overlay {
		t.Helper()
		next, changed, err := o.Build(a.state)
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
	a.mustApply(t, &state.CreateKey{ID: 1, Secret: make(state.Secret, 32)})
	step(false)
	a.mustApply(t, addition("v", "10.0.0.2:80"))
	three := step(true)
	if &two.Upstreams["u"].Added[0] != &three.Upstreams["u"].Added[0] || len(three.Upstreams["v"].Added) != 2 || three.Index <= two.Index {
		t.Errorf("%+v", three)
	}
	a.mustApply(t, &state.RemoveServer{Target: addition("u", "10.0.0.1:80").Target})
	if last := step(true); len(last.Upstreams) != 1 {
		t.Errorf("%+v", last)
	}
	a = testState{state: &state.State{}} // a newly formed cluster
	if again := step(true); again.Index <= three.Index {
		t.Errorf("index %d after %d", again.Index, three.Index)
	}
}

// Unchanged servers are not converted again, and all stay in creation order.
func TestOverlayReusesUnchangedServers(t *testing.T) {
	t.Parallel()
	a := testState{state: &state.State{}}
	var o Builder
	step := func() (list []string, added []upstream.AddedServer) {
		t.Helper()
		next, _, err := o.Build(a.state)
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
	a.mustApply(t, &state.RemoveServer{Target: addition("u", "10.0.0.4:80").Target})
	heavy := 7
	a.mustApply(t, &state.EditServer{Target: addition("u", "10.0.0.2:80").Target, Edit: config.ServerEdit{Weight: &heavy}})
	a.mustApply(t, addition("u", "10.0.0.6:80"))
	got, after := step()
	if want := "[10.0.0.5:80=1 10.0.0.1:80=1 10.0.0.2:80=7 10.0.0.3:80=1 10.0.0.6:80=1]"; fmt.Sprint(got) != want {
		t.Errorf("%v, not %s", got, want)
	}
	same := func(a, b int) bool { return &before[a].Server.Addrs[0] == &after[b].Server.Addrs[0] }
	if !same(0, 0) || !same(1, 1) || same(3, 2) || !same(4, 3) {
		t.Error("unchanged servers were converted again, or changed ones were reused")
	}
	a.mustApply(t, &state.RaiseRecoveryEpoch{To: 3}) // the same indexes may now refer to another log
	if _, again := step(); &again[0].Server.Addrs[0] == &after[0].Server.Addrs[0] {
		t.Error("servers committed in another log were reused")
	}
}

// A server committed by another version that this one cannot parse is omitted, with an error.
func TestOverlaySkipsUnparsableAddress(t *testing.T) {
	t.Parallel()
	a := testState{state: &state.State{}}
	a.mustApply(t, &state.Batch{addition("u", "10.0.0.1:99999"), addition("u", "10.0.0.2:80")})
	next, _, err := new(Builder).Build(a.state)
	if err == nil || !strings.Contains(err.Error(), `server "10.0.0.1:99999" added at runtime to upstream "u": invalid port`) {
		t.Error(err)
	}
	if added := next.Upstreams["u"].Added; len(added) != 1 || added[0].Server.Name != "10.0.0.2:80" {
		t.Errorf("%+v", added)
	}
}

// Each DNS answer is reported as changed once.
func TestAnswersChanged(t *testing.T) {
	t.Parallel()
	a := testState{state: &state.State{}}
	var o Builder
	put := func(host, service string, r ...config.Record) {
		q := state.DNSQuery{Upstream: "u", Question: config.Question{Host: host, Service: service}}
		a.mustApply(t, &state.PutDNSAnswer{DNSQuery: q, Records: r})
	}
	one := netip.MustParseAddr("10.0.0.1")
	put("a.example", "", config.Record{Addrs: []netip.Addr{one}})
	put("b.example", "http", config.Record{Target: "t", Port: 81, Priority: 1, Weight: 2, Addrs: []netip.Addr{one}})
	if !o.DNSAnswersChanged(a.state) {
		t.Error("DNSAnswersChanged = false after new answers")
	}
	put("a.example", "", config.Record{Addrs: []netip.Addr{one}})
	if o.DNSAnswersChanged(a.state) {
		t.Error("DNSAnswersChanged = true without a change")
	}
	put("a.example", "")
	if !o.DNSAnswersChanged(a.state) {
		t.Error("DNSAnswersChanged = false after an answer without addresses")
	}
}

// Ten thousand servers in a hundred upstreams use little memory, and changing one is fast.
func TestOverlayWithManyServers(t *testing.T) {
	a := testState{state: &state.State{}}
	before := heapInUse()
	for u := range 100 {
		batch := &state.Batch{}
		for s := range 100 {
			*batch = append(*batch, addition(config.UpstreamKey(fmt.Sprint("u", u)), fmt.Sprintf("10.0.%d.%d:80", u, s)))
		}
		a.mustApply(t, batch)
	}
	var o Builder
	if _, _, err := o.Build(a.state); err != nil {
		t.Fatal(err)
	}
	if took := heapInUse() - before; took > 30<<20 {
		t.Errorf("%d MB", took>>20)
	}
	a.mustApply(t, addition("u7", "10.9.9.9:80"))
	if n := testing.AllocsPerRun(1, func() {
		if _, changed, err := o.Build(a.state); !changed || err != nil {
			t.Error("nothing changed", err)
		}
		delete(o.editsByUpstream, "u7") // once more
	}); n > 2000 {
		t.Errorf("%v allocations for one of 10,000 servers", n)
	}
	runtime.KeepAlive(a)
}

func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// testState applies changes to a state.State without a Raft log.
type testState struct{ state *state.State }

func (a *testState) mustApply(t *testing.T, c state.Change) {
	t.Helper()
	var r state.Result
	index := a.state.Index() + 1
	a.state, r = a.state.Apply(state.Command{Change: c}, index, time.Unix(int64(index), 0))
	if r.Code != state.Accepted {
		t.Fatalf("apply %+v: %+v", c, r)
	}
}
