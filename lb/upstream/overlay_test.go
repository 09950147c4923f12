package upstream

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// parseEdits parses a ";"-separated list of "add INDEX LINE", "remove NAME", "change NAME weight=N backup down drain"
// and "order NAME up|drain|down". NAME is the string an ID is derived from, such as "app http" for a line with a
// service.
func parseEdits(text string) ServerEdits {
	e := ServerEdits{Changed: map[ServerID]config.ServerEdit{}, Removed: map[ServerID]bool{}, AdminStates: map[ServerID]AdminState{}}
	for part := range strings.SplitSeq(text, "; ") {
		what, rest, _ := strings.Cut(part, " ")
		name, more, _ := strings.Cut(rest, " ")
		id := NewServerID("u", strings.ReplaceAll(name, "+", " "))
		switch what {
		case "add":
			e.Added = append(e.Added, AddedServer{ChangeIndex: uint64(name[0] - '0'), Server: parseServerLine(more)})
		case "remove":
			e.Removed[id] = true
		case "change":
			to := parseServerLine("10.0.0.0 " + more)
			edit := config.ServerEdit{Weight: &to.Weight}
			if to.Backup {
				edit.Backup = &to.Backup
			}
			e.Changed[id] = edit
		case "order":
			e.AdminStates[id] = map[string]AdminState{"up": AdminUp, "drain": AdminDrain, "down": AdminDown}[more]
		}
	}
	return e
}

func TestOverlay(t *testing.T) {
	t.Parallel()
	const a, b, c = "10.0.0.1:80", "10.0.0.2:80", "10.0.0.3:80"
	for _, tt := range []struct {
		name   string
		method string
		lines  string
		edits  string
		want   string // peers, then states
	}{
		{"nothing", "round_robin", a + ", " + b, "", a + " " + b + " | up up"},
		{"file first, then by index", "round_robin", b + ", " + a, "add 9 10.0.0.9:80; add 3 " + c, b + " " + a + " " + c + " 10.0.0.9:80 | up up up up"},
		{"removed", "round_robin", a + ", " + b, "remove " + a, b + " | up"},
		{"removed, but absent", "round_robin", b, "remove " + a, b + " | up"},
		{"all removed", "round_robin", a, "remove " + a, " | "},
		{"changed", "round_robin", a + ", " + b, "change " + b + " weight=5", a + " " + b + "*5 | up up"},
		{"changed to backup", "round_robin", a + ", " + b, "change " + a + " weight=1 backup", b + " b:" + a + " | up up"},
		{"changed, but absent", "round_robin", a, "change " + b + " weight=5", a + " | up"},
		{"changed beyond the method", "hash", a + ", " + b, "change " + a + " weight=3 backup", a + " " + b + " | up up"},
		{"changed beyond sense", "round_robin", a, "change " + a + " weight=0", a + " | up"},
		{"added, but already present", "round_robin", a + ", " + b, "add 1 " + a + " weight=7", a + "*7 " + b + " | up up"},
		{"added beyond the method", "hash", a, "add 1 " + b + " backup; add 2 " + c, a + " " + c + " | up up"},
		{"added with a name", "round_robin", a, "add 1 app resolve weight=2", a + " app=10.1.0.1:80*2 app=10.1.0.2:80*2 | up up up"},
		{"a name changed", "round_robin", "app resolve", "change app weight=4", "app=10.1.0.1:80*4 app=10.1.0.2:80*4 | up up"},
		{"a name removed", "round_robin", "app resolve, " + a, "remove app", a + " | up"},
		{"an address of a name is no line", "round_robin", "app resolve",
			"remove 10.1.0.1:80; change 10.1.0.2:80 weight=3", "app=10.1.0.1:80 app=10.1.0.2:80 | up up"},
		{"ordered", "round_robin", a + ", " + b + ", " + c,
			"order " + a + " drain; order " + b + " down; order " + c + " up", a + " " + b + " " + c + " | draining down up"},
		{"a name ordered, and one of its addresses", "round_robin", "app resolve",
			"order app down; order 10.1.0.2:80 up", "app=10.1.0.1:80 app=10.1.0.2:80 | down up"},
		{"by route", "round_robin", a + " route=r, " + b, "change r weight=2; order r drain", a + "*2 " + b + " | draining up"},
	} {
		var table Table
		if err := table.SetOverlay(Overlay{1, map[config.UpstreamKey]ServerEdits{"u": parseEdits(tt.edits), "other": parseEdits("add 1 " + a)}}); err != nil {
			t.Fatal(err)
		}
		cfg := Config{Key: "u", Method: everyMethod[tt.method], AllowNoServers: true}
		for text := range strings.SplitSeq(tt.lines, ", ") {
			cfg.Servers = append(cfg.Servers, parseServerLine(text))
		}
		r := commit(t, &table, cfg)
		setDNSAnswer(t, r, "10.1.0.1 10.1.0.2")
		peers, states, _ := strings.Cut(tt.want, " | ")
		t.Run(tt.name, func(t *testing.T) { expect(t, r, peers, states) })
	}
}

// A state file's lines apply until they have been seeded into the overlay. Lines from any other file always apply.
func TestOverlayOfStateFile(t *testing.T) {
	t.Parallel()
	var table Table
	lines := []Server{parseServerLine("10.0.0.1:80"), parseServerLine("10.0.0.2:80 route=r")}
	state := commit(t, &table, Config{Key: "u", AllowNoServers: true, FromStateFile: true, Servers: lines})
	expect(t, state, "10.0.0.1:80 10.0.0.2:80", "up up")
	for i, step := range []struct {
		edits  string
		seeded bool
		want   string
	}{
		{"change 10.0.0.1:80 weight=2", false, "10.0.0.1:80*2 10.0.0.2:80"},
		{"add 1 10.0.0.2:80 route=r; add 2 10.0.0.1:80", false, "10.0.0.1:80 10.0.0.2:80"},
		{"add 1 10.0.0.2:80 route=r; add 2 10.0.0.1:80", true, "10.0.0.2:80 10.0.0.1:80"},
		{"add 1 10.0.0.2:80 route=r", true, "10.0.0.2:80"},
		{"", true, ""},
	} {
		e := parseEdits(step.edits)
		e.ReplacesStateFile = step.seeded
		if err := table.SetOverlay(Overlay{uint64(i + 1), map[config.UpstreamKey]ServerEdits{"u": e}}); err != nil {
			t.Fatal(err)
		}
		expect(t, state, step.want, strings.TrimSpace(strings.Repeat("up ", len(strings.Fields(step.want)))))
	}
	expect(t, commit(t, &table, Config{Key: "u", AllowNoServers: true, Servers: lines}), "10.0.0.1:80 10.0.0.2:80", "up up")
}

// Edits do not apply to an upstream without a zone.
func TestOverlayNeedsZone(t *testing.T) {
	t.Parallel()
	var table Table
	r := commit(t, &table, Config{Key: "u", Servers: []Server{parseServerLine("10.0.0.1:80")}})
	if err := table.SetOverlay(Overlay{1, map[config.UpstreamKey]ServerEdits{"u": parseEdits("remove 10.0.0.1:80; add 1 10.0.0.2:80")}}); err != nil {
		t.Fatal(err)
	}
	expect(t, r, "10.0.0.1:80", "up")
}

// Edits have no effect while their line is absent, and survive reloads. An overlay older than the active one is
// ignored.
func TestOverlayAcrossReloads(t *testing.T) {
	t.Parallel()
	var table Table
	r := commitLines(t, &table, "10.0.0.1:80", "10.0.0.2:80")
	applyOverlay := func(index uint64, text string) {
		t.Helper()
		if err := table.SetOverlay(Overlay{index, map[config.UpstreamKey]ServerEdits{"u": parseEdits(text)}}); err != nil {
			t.Fatal(err)
		}
	}
	applyOverlay(5, "change 10.0.0.1:80 weight=3; remove 10.0.0.2:80; add 4 10.0.0.4:80")
	expect(t, r, "10.0.0.1:80*3 10.0.0.4:80", "up up")
	peer := r.Pool().Peers()[1]
	peer.InitIdleConns("idle")
	commitLines(t, &table, "10.0.0.3:80")
	expect(t, r, "10.0.0.3:80 10.0.0.4:80", "up up")
	applyOverlay(4, "")
	expect(t, r, "10.0.0.3:80 10.0.0.4:80", "up up")
	commitLines(t, &table, "10.0.0.2:80", "10.0.0.1:80", "10.0.0.4:80 weight=2")
	expect(t, r, "10.0.0.1:80*3 10.0.0.4:80", "up up")
	if r.Pool().Peers()[1].IdleConns() != "idle" {
		t.Error("a server that was added to the file lost its state")
	}
	applyOverlay(6, "order 10.0.0.4:80 down")
	expect(t, r, "10.0.0.2:80 10.0.0.1:80 10.0.0.4:80*2", "up up down")
	// The overlay changes between Prepare and Commit.
	change, err := table.Prepare(Config{Key: "u", AllowNoServers: true, Servers: []Server{parseServerLine("10.0.0.1:80")}})
	if err != nil {
		t.Fatal(err)
	}
	applyOverlay(7, "add 7 app resolve; order 10.0.0.1:80 drain")
	if err := table.Commit([]*PreparedChange{change}); err != nil {
		t.Fatal(err)
	}
	expect(t, r, "10.0.0.1:80", "draining")
	if q := r.DNSQueries(); len(q) != 1 || q[0] != appQuery {
		t.Errorf("DNSQueries() = %v", q)
	}
	setDNSAnswer(t, r, "10.1.0.1")
	expect(t, r, "10.0.0.1:80 app=10.1.0.1:80", "draining up")
	if lines := r.ServersWithAdminStates(); len(lines) != 2 || !lines[0].Drain || lines[1].DNSQuery != appQuery || lines[1].FailTimeout != 10*time.Second {
		t.Errorf("lines %+v", lines)
	}
	// Undo all other edits: the DNS answer is dropped with its line.
	applyOverlay(8, "")
	expect(t, r, "10.0.0.1:80", "up")
}
