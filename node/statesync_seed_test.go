package node

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
)

// runCommand applies an admin command line to an upstream.
func (a *testState) runCommand(t *testing.T, conf *upstreamEditor, words string) {
	t.Helper()
	e, err := newUpstreamEditor(conf.conf, a.state)
	if err != nil {
		t.Fatal(err)
	}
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
	a := testState{state: &consensus.State{}}
	a.runCommand(t, conf, "set 10.0.0.1:80 weight=7")
	a.runCommand(t, conf, "remove 10.0.0.2:80")
	a.runCommand(t, conf, "drain 10.0.0.3:80")
	a.runCommand(t, conf, "set d route=e")
	late := seedBatches(cfg, a.state)
	a.runCommand(t, conf, "set 10.0.0.5:80 weight=9") // while the import commands are in flight
	const want = "server 10.0.0.1:80 weight=7; server 10.0.0.3:80 drain; server 10.0.0.4:80 route=e; server 10.0.0.5:80 weight=9;"
	if got := effectiveServers(t, u, a.state); got != want {
		t.Fatalf("before: %s", got)
	}
	if _, r := a.state.Apply(consensus.Command{Change: late[0]}, a.index+1, time.UnixMilli(0)); r.Code == consensus.Accepted {
		t.Error("commands that know nothing of a change are accepted")
	}
	for _, b := range seedBatches(cfg, a.state) {
		a.mustApply(t, b)
	}
	if got := effectiveServers(t, u, a.state); got != want || len(seedBatches(cfg, a.state)) != 0 {
		t.Errorf("taken over: %s", got)
	}
	a.runCommand(t, conf, "none 10.0.0.3:80")
	a.runCommand(t, conf, "set e weight=3")
	a.runCommand(t, conf, "remove 10.0.0.1:80")
	if got := effectiveServers(t, u, a.state); got != "server 10.0.0.3:80; server 10.0.0.4:80 weight=3 route=e; server 10.0.0.5:80 weight=9;" {
		t.Errorf("changed afterwards: %s", got)
	}
	if e, _ := a.state.Upstream("u"); !e.Seeded || len(adminStatesOf(&e)) != 0 {
		t.Errorf("an order stays: %v", adminStatesOf(&e))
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
	a := testState{state: &consensus.State{}}
	if got := ignoredStateLines(u, a.state); got != nil {
		t.Errorf("before it is taken over: %q", got)
	}
	for _, b := range seedBatches(cfg, a.state) {
		a.mustApply(t, b)
	}
	a.runCommand(t, &upstreamEditor{conf: u}, "drain 10.0.0.1:80")
	for text, want := range map[string]string{
		"server 10.0.0.1:80 weight=2 drain;\nserver 10.0.0.2:80 route=b max_fails=3;\n": "",
		"server 10.0.0.1:80 weight=9;\nserver 10.0.0.2:80 route=b max_fails=3;\n":       "10.0.0.1:80",
		"server 10.0.0.1:80 weight=2;\nserver 10.0.0.3:80;\n":                           "10.0.0.3:80",
	} {
		_, u := load(text)
		if got := strings.Join(ignoredStateLines(u, a.state), " "); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}
