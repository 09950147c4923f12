package upstream

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// After any random sequence of edits and reloads, the cached server list and the pool match the configuration with its
// edits applied.
func TestServerListMatchesEdits(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var table Table
		cfg := Config{Key: "u", AllowNoServers: true}
		var e ServerEdits
		var before *Pool
		for index := range uint64(60) {
			if index == 0 || rng.IntN(15) == 0 {
				cfg = randomConfig(rng)
				commit(t, &table, cfg)
			}
			e = randomEdit(rng, e, index)
			if err := table.SetOverlay(Overlay{index, map[config.UpstreamKey]ServerEdits{"u": e}}); err != nil {
				t.Fatal(err)
			}
			r := table.Find("u")
			want := e.applyTo(&cfg)
			if got := r.Servers(); !slices.EqualFunc(got, want, func(a, b Server) bool { return a.equal(&b) }) {
				t.Fatalf("servers %+v, want %+v", got, want)
			}
			fresh := cfg
			fresh.Servers = slices.DeleteFunc(slices.Clone(want), func(s Server) bool { return s.needsDNS() }) // there are no DNS answers
			if got, want := formatPeers(r.Pool()), formatPeers(mustPool(t, fresh, nil)); got != want && r.Pool() != before {
				t.Fatalf("peers %q, want %q", got, want)
			}
			if wantQueries := len(fresh.Servers) < len(want); wantQueries != (len(r.DNSQueries()) > 0) {
				t.Fatalf("DNSQueries() = %v, want queries: %v", r.DNSQueries(), wantQueries)
			}
			before = r.Pool()
			a := (PickArgs{HashKey: benchKey})
			if len(fresh.Servers) > 1 { // picks drive slow start
				if _, err := r.Pool().Pick(&a); err == nil {
					r.Pool().Release(&a, AttemptOutcome{})
				}
			}
		}
	}
}

// randomConfig returns a configuration with a few lines.
func randomConfig(rng *rand.Rand) Config {
	cfg := Config{Key: "u", AllowNoServers: true, Method: everyMethod[[]string{"round_robin", "hash"}[rng.IntN(2)]]}
	for range rng.IntN(4) {
		s := randomLine(rng)
		s.Backup = s.Backup && cfg.Method.AllowsBackup()
		cfg.Servers = append(cfg.Servers, s)
	}
	return cfg
}

// randomLine draws a server from a small set, so that edits hit existing lines, or from a large one.
func randomLine(rng *rand.Rand) Server {
	n := rng.IntN([]int{20, 10_000, 10_000, 10_000}[rng.IntN(4)])
	s := parseServerLine(fmt.Sprintf("10.0.%d.%d:80%s", n>>8, n&255, []string{"", "", "", " weight=2", " backup"}[rng.IntN(5)]))
	switch rng.IntN(12) {
	case 0:
		s = parseServerLine("app resolve")
	case 1:
		s.SlowStart = time.Second
	}
	return s
}

// randomEdit returns e with a random change, usually an addition in the same backing array.
func randomEdit(rng *rand.Rand, e ServerEdits, index uint64) ServerEdits {
	what := rng.IntN(12)
	if n := len(e.Added); n > 0 && what < 2 {
		at := rng.IntN(n)
		e.Added = slices.Delete(slices.Clone(e.Added), at, at+1)
	}
	id := func() ServerID { s := randomLine(rng); return s.LineID("u") }
	switch what {
	case 2:
		e.Removed = map[ServerID]bool{id(): true, id(): true}
	case 3:
		weight := 1 + rng.IntN(3)
		e.Changed = map[ServerID]config.ServerEdit{id(): {Weight: &weight}}
	case 4:
		e.AdminStates = map[ServerID]AdminState{id(): AdminDown}
	case 5: // sorts before earlier additions
		e.Added = append(slices.Clone(e.Added), AddedServer{ChangeIndex: index / 2, Server: randomLine(rng)})
	default:
		for range rng.IntN(3) {
			s := randomLine(rng)
			e.Added = append(e.Added, AddedServer{ChangeIndex: index - uint64(rng.IntN(8)/7)*index/2, Server: s, ID: s.LineID("u") * ServerID(rng.IntN(2))})
		}
	}
	return e
}
