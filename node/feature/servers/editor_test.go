package servers

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/statesync/overlay"
)

// testState applies changes to a state.State without a Raft log.
type testState struct {
	state *state.State
	index uint64
}

func (a *testState) mustApply(t *testing.T, c state.Change) {
	t.Helper()
	if result := a.apply(t, c); result.Code != state.Accepted {
		t.Fatalf("%+v", result)
	}
}

func (a *testState) apply(t *testing.T, c state.Change) state.Result {
	t.Helper()
	if a.state == nil {
		a.state = &state.State{}
	}
	command := state.Command{Actor: "alice", Change: c}
	if b, err := command.Encode(); err != nil {
		t.Fatal(err)
	} else {
		command, err = state.Decode(b)
		if err != nil {
			t.Fatal(err)
		}
	}
	a.index++
	next, result := a.state.Apply(command, a.index, time.UnixMilli(int64(a.index)*1000))
	a.state = next
	return result
}

// loadUpstreams loads a configuration, with the given state files next to it.
func loadUpstreams(t *testing.T, http string, files map[string]string) *config.Config {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	name := filepath.Join(dir, "weir.conf")
	if err := os.WriteFile(name, []byte("events {} http { "+http+" }"), 0o644); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(config.Options{File: name, Prefix: dir})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func upstreamNamed(t *testing.T, cfg *config.Config, name string) *config.Upstream {
	t.Helper()
	for _, u := range cfg.HTTP.Upstreams {
		if u.Name == name {
			return u
		}
	}
	t.Fatalf("no upstream %q", name)
	return nil
}

// parseEditCommand returns the change for "add|set|remove|move|up|drain|down|none WORDS".
func parseEditCommand(e *upstreamEditor, text string) (state.Change, error) {
	words := strings.Fields(text)
	verb, rest := words[0], words[1:]
	switch verb {
	case "add":
		return e.addServer(rest)
	case "set":
		return e.setParams(rest[0], rest[1:])
	case "remove":
		return e.removeServer(rest[0])
	case "move":
		return e.changeAddress(rest[0], rest[1], rest[2:], true)
	default:
		return e.setAdminState(rest[0], state.AdminState(strings.TrimPrefix(verb, "none")), strings.Join(rest[1:], " "))
	}
}

// effectiveServers returns the servers that result from a configuration and a state, in state file format.
func effectiveServers(t *testing.T, u *config.Upstream, s *state.State) string {
	t.Helper()
	var table upstream.Table
	o, _, err := new(overlay.Builder).Build(s)
	if err != nil {
		t.Fatal(err)
	}
	if err := table.SetOverlay(o); err != nil {
		t.Fatal(err)
	}
	cfg := upstream.Config{Key: u.Key(), AllowNoServers: u.Zone != "", FromStateFile: u.State != ""}
	for i := range u.Servers {
		server, _ := upstream.NewServer(&u.Servers[i])
		cfg.Servers = append(cfg.Servers, server)
	}
	change, err := table.Prepare(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := table.Commit([]*upstream.PreparedChange{change}); err != nil {
		t.Fatal(err)
	}
	var text []byte
	for _, l := range change.Upstream().ServersWithAdminStates() {
		line := l.ConfigLine()
		text = config.AppendServerLine(text, &line)
	}
	return strings.ReplaceAll(strings.TrimSpace(string(text)), "\n", " ")
}

// A name that can never resolve is rejected. It would only appear in logs, where it could break a line.
func TestAddRejectsInvalidHostName(t *testing.T) {
	t.Parallel()
	conf := &config.Upstream{Name: "u", Zone: "u", Resolver: &config.Resolver{}}
	for name, want := range map[string]string{
		"app.example":           "",
		"app_1.example.:81":     "",
		"10.0.0.1":              "",
		"unix:/run/a b":         "",
		"a b":                   `invalid host name "a b" in server address`,
		"a;b:80":                `invalid host name "a;b" in server address`,
		"..":                    `invalid host name ".." in server address`,
		"a\nb":                  `invalid host name "a\nb" in server address`,
		"\xff":                  `invalid host name "\xff" in server address`,
		strings.Repeat("a", 64): `invalid host name "` + strings.Repeat("a", 64) + `" in server address`,
	} {
		e := newUpstreamEditor(conf, &state.State{})
		if _, err := e.addServer([]string{name}); fmt.Sprint(err) != cmp.Or(want, "<nil>") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestUpstreamEdits(t *testing.T) {
	t.Parallel()
	cfg := loadUpstreams(t, `resolver 127.0.0.1; upstream plain { server a.example:1; }
		upstream u { zone u 64k; server 10.0.0.1:80; server 10.0.0.2:80 route=r weight=2; server [::1]:80 resolve; server app.example resolve; }
		upstream hashed { zone h 64k; hash $uri; server 10.0.0.1:80; }`, nil)
	const one, two, three, app = "server 10.0.0.1:80; ", "server 10.0.0.2:80 weight=2 route=r; ", "server [::1]:80; ", "server app.example resolve; "
	for _, c := range []struct{ words, want string }{
		{"add 10.0.0.9:80", one + two + three + app + "server 10.0.0.9:80;"},
		{"add 10.0.0.9:80; add 10.0.0.3 weight=3 max_conns=7 max_fails=2 fail_timeout=3s slow_start=1m route=x backup down drain",
			one + two + three + app + "server 10.0.0.9:80; " +
				"server 10.0.0.3 weight=3 max_conns=7 max_fails=2 fail_timeout=3s slow_start=60s route=x backup down drain;"},
		{
			"add unix:/run/app.sock; add db.example service=http resolve",
			one + two + three + app + "server unix:/run/app.sock; server db.example service=http resolve;",
		},
		{"add other.example:81 weight=4", one + two + three + app + "server other.example:81 resolve weight=4;"},
		{
			"set 10.0.0.1:80 weight=5 backup; set 10.0.0.1:80 max_conns=1 backup=off down",
			"server 10.0.0.1:80 weight=5 max_conns=1 down; " + two + three + app[:len(app)-1],
		},
		{"set r weight=9 fail_timeout=1m", one + "server 10.0.0.2:80 weight=9 fail_timeout=60s route=r; " + three + app[:len(app)-1]},
		{
			"add 10.0.0.9:80; set 10.0.0.9:80 route=z slow_start=2s; set z drain=on; drain z",
			one + two + three + app + "server 10.0.0.9:80 slow_start=2s route=z drain;",
		},
		{"remove 10.0.0.1:80; remove r; remove app.example", three[:len(three)-1]},
		{"add 10.0.0.9:80; remove 10.0.0.9:80; remove 10.0.0.1:80; add 10.0.0.1:80 weight=3", "server 10.0.0.1:80 weight=3; " + two + three + app[:len(app)-1]},
		{"drain 10.0.0.1:80 disk; move 10.0.0.1:80 10.0.0.8:80 weight=3", two + three + app + "server 10.0.0.8:80 weight=3 drain;"},
		{"drain r disk; move r 10.0.0.8:80", one + "server 10.0.0.8:80 weight=2 route=r drain; " + three + app[:len(app)-1]},
		{"add 10.0.0.9:80 route=z; move z 10.0.0.8:80", one + two + three + app + "server 10.0.0.8:80 route=z;"},
		{"move 10.0.0.1:80 10.0.0.2:80 route=r", `upstream "u" already has server "10.0.0.2:80"`},
		{"drain 10.0.0.1:80 new disk; down r", "server 10.0.0.1:80 drain; server 10.0.0.2:80 weight=2 route=r down; " + three + app[:len(app)-1]},
		{"drain 10.0.0.1:80; none 10.0.0.1:80", one + two + three + app[:len(app)-1]},
		{"down 10.7.7.7:80", `upstream "u" has no server "10.7.7.7:80"`}, // no name resolves to it
		{"add 10.0.0.1:80", `upstream "u" already has server "10.0.0.1:80"`},
		{"add 10.0.0.9:80 weight=0", `invalid parameter "weight=0"`},
		{"add 10.0.0.9:99999", `invalid port in upstream "10.0.0.9:99999"`},
		{"add 10.0.0.9:80 service=http", `service upstream "10.0.0.9:80" requires "resolve" parameter`},
		{"set 10.0.0.9:80 weight=2", `upstream "u" has no server "10.0.0.9:80"`},
		{"set 10.0.0.1:80", "no server parameter to change was specified"},
		{"set 10.0.0.1:80 weight=2 weight=3", `duplicate parameter "weight"`},
		{"set 10.0.0.1:80 resolve", `parameter "resolve" cannot be changed`},
		{"set 10.0.0.1:80 down=maybe", `invalid parameter "down=maybe"`},
		{"add 10.0.0.1:80 route=y; set 10.0.0.1:80 weight=2", `upstream "u" has 2 servers with the address "10.0.0.1:80"; identify one by its route`},
		{"remove 10.0.0.1:80; remove 10.0.0.1:80", `upstream "u" has no server "10.0.0.1:80"`},
		{"add 10.0.0.8:80 route=r", `upstream "u" already has server "r"`},
		{"add 10.0.0.7:80 route=z; add 10.0.0.8:80 route=z", `upstream "u" already has server "z"`},
		{"add 10.0.0.7:80; set 10.0.0.7:80 route=r", `upstream "u" already has server "r"`},
		{"move 10.0.0.1:80 10.0.0.8:80 route=r", `upstream "u" already has server "r"`},
		{"remove r; add 10.0.0.8:80 route=r", one + "server 10.0.0.8:80 route=r; " + three + app[:len(app)-1]},
		{"down nothing.example", `upstream "u" has no server "nothing.example"`},
	} {
		t.Run(c.words, func(t *testing.T) {
			t.Parallel()
			u := upstreamNamed(t, cfg, "u")
			a := testState{state: &state.State{}}
			for text := range strings.SplitSeq(c.words, "; ") {
				e := newUpstreamEditor(u, a.state)
				change, err := parseEditCommand(e, text)
				if err != nil {
					if err.Error() != c.want {
						t.Errorf("error %q", err)
					}
					return
				}
				a.mustApply(t, change)
			}
			if got := effectiveServers(t, u, a.state); got != c.want {
				t.Errorf("the servers are\n%s", got)
			}
		})
	}
	e := newUpstreamEditor(upstreamNamed(t, cfg, "hashed"), &state.State{})
	if _, err := e.addServer([]string{"10.0.0.2:80", "backup"}); err == nil || err.Error() != `balancing method does not support parameter "backup"` {
		t.Error(err)
	}
	e.conf.Resolver = nil
	if _, err := e.addServer([]string{"app.example"}); err == nil || err.Error() != `no resolver defined to resolve app.example in upstream "hashed"` {
		t.Error(err)
	}
}

// Of two concurrent adds of the same server, only one is accepted.
func TestConcurrentAddAcceptsOne(t *testing.T) {
	t.Parallel()
	cfg := loadUpstreams(t, "upstream u { zone u 64k; server 10.0.0.1:80; } upstream kept { zone k 64k; state kept; }", map[string]string{"kept": ""})
	for _, c := range []struct{ upstream, before, one, other string }{
		{"u", "", "add 10.0.0.9:80", "add 10.0.0.9:80"},
		{"u", "", "add 10.0.0.9:80", "add 10.0.0.9:80 weight=2"},
		{"u", "", "add 10.0.0.9:80", "move 10.0.0.1:80 10.0.0.9:80"},
		{"u", "remove 10.0.0.1:80", "add 10.0.0.1:80", "add 10.0.0.1:80 weight=2"},
		{"kept", "", "add 10.0.0.9:80", "add 10.0.0.9:80 weight=2"},
	} {
		u := upstreamNamed(t, cfg, c.upstream)
		a := testState{state: &state.State{}}
		plan := func(words string) state.Change {
			t.Helper()
			e := newUpstreamEditor(u, a.state)
			change, err := parseEditCommand(e, words)
			if err != nil {
				t.Fatal(err)
			}
			return change
		}
		if c.before != "" {
			a.mustApply(t, plan(c.before))
		}
		one := plan(c.one)
		other := plan(c.other)
		a.mustApply(t, one)
		want := effectiveServers(t, u, a.state)
		if r := a.apply(t, other); r.Code == state.Accepted || effectiveServers(t, u, a.state) != want {
			t.Errorf("%q after %q: %+v, the servers are %s", c.other, c.one, r, effectiveServers(t, u, a.state))
		}
	}
}

// After the import, state files only mirror the committed state.
func TestStateFileImportedOnce(t *testing.T) {
	t.Parallel()
	cfg := loadUpstreams(t, "upstream u { zone u 64k; state u.state; } upstream v { zone v 64k; state v.state; } upstream w { server 10.0.0.1:80; }",
		map[string]string{"u.state": "server 10.0.0.2:80 weight=2;\nserver 10.0.0.1:80;\n"})
	u := upstreamNamed(t, cfg, "u")
	v := upstreamNamed(t, cfg, "v")
	a := testState{state: &state.State{}}
	list := overlay.StateFileImportBatches(cfg, a.state)
	if len(list) != 1 {
		t.Fatalf("%d commands", len(list))
	}
	const before = "server 10.0.0.2:80 weight=2; server 10.0.0.1:80;"
	for _, b := range list {
		a.mustApply(t, b)
	}
	if got := effectiveServers(t, u, a.state); got != before || len(overlay.StateFileImportBatches(cfg, a.state)) != 0 {
		t.Errorf("seeded with %s, and %d commands more", got, len(overlay.StateFileImportBatches(cfg, a.state)))
	}
	run := func(u *config.Upstream, words string) {
		t.Helper()
		e := newUpstreamEditor(u, a.state)
		c, err := parseEditCommand(e, words)
		if err != nil {
			t.Fatal(err)
		}
		a.mustApply(t, c)
	}
	run(u, "remove 10.0.0.2:80")
	run(u, "remove 10.0.0.1:80")
	if got := effectiveServers(t, u, a.state); got != "" {
		t.Errorf("servers remain after removal: %s", got)
	}
	run(v, "add 10.0.0.3:80")
	run(v, "remove 10.0.0.3:80")
	late := *v // a node returns with a stale file
	late.Servers = u.Servers
	if got := effectiveServers(t, &late, a.state); got != "" || len(overlay.StateFileImportBatches(cfg, a.state)) != 0 {
		t.Errorf("a stale state file restored %s", got)
	}
}

// Commands stay far below the size limit, and the servers keep their order.
func TestImportLargeStateFile(t *testing.T) {
	t.Parallel()
	u := &config.Upstream{Name: "u", Zone: "u", State: "/u.state"}
	for i := range 1200 {
		line, err := u.ParseServer([]string{fmt.Sprintf("10.0.%d.%d:80", i/250, i%250)})
		if err != nil {
			t.Fatal(err)
		}
		u.Servers = append(u.Servers, line)
	}
	cfg := &config.Config{HTTP: &config.HTTP{Upstreams: []*config.Upstream{u}}}
	a := testState{state: &state.State{}}
	before := effectiveServers(t, u, a.state)
	list := overlay.StateFileImportBatches(cfg, a.state)
	for _, b := range list {
		if text, err := json.Marshal(b); err != nil || len(text) > state.MaxCommandSize/4 {
			t.Errorf("a command of %d bytes, %v", len(text), err)
		}
		a.mustApply(t, b)
		if got := effectiveServers(t, u, a.state); got != before {
			t.Error("the servers changed during the import")
		}
	}
	if len(list) != 5 || len(overlay.StateFileImportBatches(cfg, a.state)) != 0 {
		t.Errorf("%d commands", len(list))
	}
}

// The balancer applies a removal shortly after it is committed, and still has the peer meanwhile.
func TestRemovedServerDoesNotMatchAsAddress(t *testing.T) {
	t.Parallel()
	e := newUpstreamEditor(&config.Upstream{Name: "app", Zone: "app"}, &state.State{})
	id := upstream.NewServerID("app", "192.0.2.1:80")
	e.currentPeers = func() []*upstream.Peer {
		return []*upstream.Peer{{AddrText: "192.0.2.1:80", ID: id, ServerLineID: id, AdminStateKey: id}}
	}
	for _, words := range []string{"remove 192.0.2.1:80", "down 192.0.2.1:80"} {
		if _, err := parseEditCommand(e, words); admin.CodeOf(err) != admin.ServerNotFound {
			t.Errorf("%s: %v", words, err)
		}
	}
}
