package servers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/statesync/overlay"
)

// runCommand applies an admin command line to an upstream.
func (a *testState) runCommand(t *testing.T, conf *upstreamEditor, words string) {
	t.Helper()
	e := newUpstreamEditor(conf.conf, a.state)
	c, err := parseEditCommand(e, words)
	if err != nil {
		t.Fatal(err)
	}
	a.mustApply(t, c)
}

// Edits made before or during a state file import survive it.
func TestImportKeepsRuntimeEdits(t *testing.T) {
	t.Parallel()
	cfg := loadUpstreams(t, "upstream u { zone u 64k; state u.state; }", map[string]string{
		"u.state": "server 10.0.0.1:80 weight=2;\nserver 10.0.0.2:80;\nserver 10.0.0.3:80;\nserver 10.0.0.4:80 route=d;\nserver 10.0.0.5:80;\n",
	})
	u := upstreamNamed(t, cfg, "u")
	conf := &upstreamEditor{conf: u}
	a := testState{state: &state.State{}}
	a.runCommand(t, conf, "set 10.0.0.1:80 weight=7")
	a.runCommand(t, conf, "remove 10.0.0.2:80")
	a.runCommand(t, conf, "drain 10.0.0.3:80")
	a.runCommand(t, conf, "set d route=e")
	late := overlay.StateFileImportBatches(cfg, a.state)
	a.runCommand(t, conf, "set 10.0.0.5:80 weight=9") // while the import commands are in flight
	const want = "server 10.0.0.1:80 weight=7; server 10.0.0.3:80 drain; server 10.0.0.4:80 route=e; server 10.0.0.5:80 weight=9;"
	if got := effectiveServers(t, u, a.state); got != want {
		t.Fatalf("before: %s", got)
	}
	if _, r := a.state.Apply(state.Command{Change: late[0]}, a.index+1, time.UnixMilli(0)); r.Code == state.Accepted {
		t.Error("stale import commands were accepted, want them rejected")
	}
	for _, b := range overlay.StateFileImportBatches(cfg, a.state) {
		a.mustApply(t, b)
	}
	if got := effectiveServers(t, u, a.state); got != want || len(overlay.StateFileImportBatches(cfg, a.state)) != 0 {
		t.Errorf("after the import: %s", got)
	}
	a.runCommand(t, conf, "none 10.0.0.3:80")
	a.runCommand(t, conf, "set e weight=3")
	a.runCommand(t, conf, "remove 10.0.0.1:80")
	if got := effectiveServers(t, u, a.state); got != "server 10.0.0.3:80; server 10.0.0.4:80 weight=3 route=e; server 10.0.0.5:80 weight=9;" {
		t.Errorf("changed afterwards: %s", got)
	}
	if e, _ := a.state.Upstream("u"); !e.Seeded || len(e.AdminStates) != 0 {
		t.Errorf("the admin state was not cleared: %v", e.AdminStates)
	}
}

// Exactly the ignored lines are reported.
func TestStateFileEditedByHand(t *testing.T) {
	t.Parallel()
	load := func(text string) (*config.Config, *config.Upstream) {
		cfg := loadUpstreams(t, "upstream u { zone u 64k; state u.state; }", map[string]string{"u.state": text})
		return cfg, upstreamNamed(t, cfg, "u")
	}
	cfg, u := load("server 10.0.0.1:80 weight=2;\nserver 10.0.0.2:80 route=b max_fails=3;\n")
	a := testState{state: &state.State{}}
	if got := overlay.IgnoredStateFileLines(u, a.state); got != nil {
		t.Errorf("before the import: %q", got)
	}
	for _, b := range overlay.StateFileImportBatches(cfg, a.state) {
		a.mustApply(t, b)
	}
	a.runCommand(t, &upstreamEditor{conf: u}, "drain 10.0.0.1:80")
	for text, want := range map[string]string{
		"server 10.0.0.1:80 weight=2 drain;\nserver 10.0.0.2:80 route=b max_fails=3;\n": "",
		"server 10.0.0.1:80 weight=9;\nserver 10.0.0.2:80 route=b max_fails=3;\n":       "10.0.0.1:80",
		"server 10.0.0.1:80 weight=2;\nserver 10.0.0.3:80;\n":                           "10.0.0.3:80",
	} {
		_, u := load(text)
		if got := strings.Join(overlay.IgnoredStateFileLines(u, a.state), " "); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

// Adding, changing or removing one of ten thousand servers in an upstream allocates nothing per other server.
func TestOneOfManyServersCostsLittle(t *testing.T) {
	testtier.NoRace(t)
	const many, maxAllocs = 10_000, 400
	name := func(n int) string { return fmt.Sprintf("10.0.%d.%d:80", n>>8, n&255) }
	a := testState{state: &state.State{}}
	batch := &state.Batch{}
	for n := range many {
		*batch = append(*batch, addition("u", name(n)))
		if n%1000 == 999 {
			a.mustApply(t, batch)
			batch = &state.Batch{}
		}
	}
	var o overlay.Builder
	step := func() int {
		next, changed, err := o.Build(a.state)
		if !changed || err != nil {
			t.Fatal(changed, err)
		}
		return len(next.Upstreams["u"].Added)
	}
	if n := step(); n != many {
		t.Fatal(n)
	}
	n := many
	weight := 1
	conf := &config.Upstream{Name: "u", Zone: "u"}
	for _, tt := range []struct {
		what   string
		change func(e *upstreamEditor) (state.Change, error)
		want   func() int
	}{
		{"add", func(e *upstreamEditor) (state.Change, error) { n++; return e.addServer([]string{name(n)}) }, func() int { return n }},
		{"set", func(e *upstreamEditor) (state.Change, error) {
			weight++
			return e.setParams(name(7), []string{fmt.Sprint("weight=", weight)})
		}, func() int { return n }},
		{"order", func(e *upstreamEditor) (state.Change, error) {
			weight++
			return e.setAdminState(name(7), "drain", fmt.Sprint(weight))
		}, func() int { return n }},
		{"remove", func(e *upstreamEditor) (state.Change, error) { n--; return e.removeServer(name(n + 1)) }, func() int { return n }},
	} {
		allocations := testing.AllocsPerRun(5, func() {
			e := newUpstreamEditor(conf, a.state)
			change, err := tt.change(e)
			if err != nil {
				t.Fatal(err)
			}
			a.mustApply(t, change)
			if got := step(); got != tt.want() {
				t.Fatalf("%s: %d servers, want %d", tt.what, got, tt.want())
			}
		})
		if allocations > maxAllocs {
			t.Errorf("%s: %v allocations", tt.what, allocations)
		}
	}
}

func addition(name config.UpstreamKey, server string) *state.AddServer {
	s := config.ServerLine{Address: server, ServerParams: config.DefaultServerParams()}
	return &state.AddServer{Target: state.Target{Upstream: name, ID: overlay.ServerID(name, &s)}, Server: s}
}
