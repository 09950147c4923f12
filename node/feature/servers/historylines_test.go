package servers

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/statesync/overlay"
)

// stateFileHistory makes changes to an upstream with a state file, and records them as a node does.
type stateFileHistory struct {
	t       *testing.T
	conf    *config.Upstream
	state   *state.State
	entries []state.HistoryEntry
}

// load reads the state file, as a start or a reload does.
func (h *stateFileHistory) load(file string) {
	h.t.Helper()
	cfg, err := config.Load(config.Options{File: "/weir.conf", ReadFile: func(name string) ([]byte, error) {
		if name == "/app.state" {
			return []byte(file), nil
		}
		return []byte("http { upstream app { zone app 64k; state app.state; } }"), nil
	}})
	if err != nil {
		h.t.Fatal(err)
	}
	h.conf = cfg.Upstreams()[0]
}

func (h *stateFileHistory) commit(c state.Command) {
	h.t.Helper()
	next, result := h.state.Apply(c, h.state.Index()+1, time.Unix(1, 0))
	var stored state.HistoryEntry
	text, err := json.Marshal(state.NewHistoryEntry(&c, c.Note.Encode(), h.state, next, result))
	if err != nil || json.Unmarshal(text, &stored) != nil || result.Code != state.Accepted {
		h.t.Fatal(result, err)
	}
	h.state = next
	h.entries = append(h.entries, stored)
}

// edit commits a change. Versions that did not record the server's line are simulated without recordLine.
func (h *stateFileHistory) edit(recordLine bool, plan func(*upstreamEditor) (state.Change, error)) {
	h.t.Helper()
	e := newUpstreamEditor(h.conf, h.state)
	change, err := plan(e)
	if err != nil {
		h.t.Fatal(err)
	}
	note := state.Note{Server: e.lastMatchedAddress}
	if recordLine {
		note.Configured = e.lastMatchedLine
	}
	h.commit(state.Command{Change: change, Note: note})
}

func (h *stateFileHistory) set(recordLine bool, param string) {
	h.t.Helper()
	h.edit(recordLine, func(e *upstreamEditor) (state.Change, error) { return e.setParams("10.0.0.1:80", []string{param}) })
}

func (h *stateFileHistory) importFile() {
	h.t.Helper()
	cfg := &config.Config{HTTP: &config.HTTP{Upstreams: []*config.Upstream{h.conf}}}
	h.commit(state.Command{Actor: state.StateFileActor, Change: overlay.StateFileImportBatches(cfg, h.state)[0]})
}

// String returns the parameters before and after each change, oldest first.
func (h *stateFileHistory) String() string {
	text := func(s *ServerSnapshot) string {
		if s == nil {
			return "none"
		}
		return fmt.Sprint(s.Args())
	}
	var changes []string
	lines := serverLineIndex{}
	for _, entry := range slices.Backward(h.entries) {
		first, last := serverBeforeAndAfter(&entry)
		before, after := lines.snapshots(h.conf, &entry, first, last)
		changes = slices.Insert(changes, 0, text(before)+">"+text(after))
	}
	return strings.Join(changes, " ")
}

func TestImportOfTwoServersIsNoEditOfOne(t *testing.T) {
	t.Parallel()
	h := &stateFileHistory{t: t, state: &state.State{}}
	h.load("server 10.0.0.1:80; server 10.0.0.2:80;")
	h.importFile()
	if entry := &h.entries[0]; len(entry.Servers) != 2 || changesOneServer(entry) {
		t.Errorf("the import is listed as the change of one server: %+v", entry)
	}
}

func TestHistoryOfRewrittenStateFile(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		steps func(h *stateFileHistory)
		want  string
	}{
		"edits with a restart after each": {func(h *stateFileHistory) {
			h.set(true, "weight=5")
			h.load("server 10.0.0.1:80 weight=5;")
			h.set(true, "max_conns=3")
			h.load("server 10.0.0.1:80 weight=5 max_conns=3;")
		}, "[weight=2]>[weight=5] [weight=5]>[weight=5 max_conns=3]"},
		"removal": {func(h *stateFileHistory) {
			h.edit(true, func(e *upstreamEditor) (state.Change, error) { return e.removeServer("10.0.0.1:80") })
			h.load("")
		}, "[weight=2]>none"},
		"addition": {func(h *stateFileHistory) {
			h.edit(true, func(e *upstreamEditor) (state.Change, error) { return e.addServer([]string{"10.0.0.2:80"}) })
			h.load("server 10.0.0.1:80 weight=2; server 10.0.0.2:80;")
		}, "none>[]"},
		"older version, file not read again": {func(h *stateFileHistory) { h.set(false, "weight=5") }, "[weight=2]>[weight=5]"},
		"older version, earlier value lost": {func(h *stateFileHistory) {
			h.set(false, "weight=5")
			h.set(false, "weight=7")
			h.load("server 10.0.0.1:80 weight=7;")
		}, "[]>[weight=5] [weight=5]>[weight=7]"},
		"older version, edit before the import": {func(h *stateFileHistory) {
			h.set(false, "weight=5")
			h.importFile()
			h.load("server 10.0.0.1:80 weight=5;")
		}, "[weight=2]>[weight=5] [weight=5]>[weight=5]"},
		"older version, edit after the import": {func(h *stateFileHistory) {
			h.importFile()
			h.set(false, "weight=5")
			h.load("server 10.0.0.1:80 weight=5;")
		}, "[weight=2]>[weight=2] [weight=2]>[weight=5]"},
		"older version, new address for a route": {func(h *stateFileHistory) {
			h.load("server 10.0.0.1:80 route=a;")
			h.edit(false, func(e *upstreamEditor) (state.Change, error) { return e.changeAddress("a", "10.0.0.2:80", nil, true) })
		}, "[route=a]>[route=a]"},
	} {
		h := &stateFileHistory{t: t, state: &state.State{}}
		h.load("server 10.0.0.1:80 weight=2;")
		c.steps(h)
		if got := h.String(); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
