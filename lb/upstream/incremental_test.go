package upstream

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"
	"unsafe"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// After random changes to one or a few lines, an incrementally built pool equals one built from scratch, and remaining
// peers keep their records.
func TestIncrementalBuildMatchesFreshBuild(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	for name, kind := range map[string]string{"round robin": "round_robin", "ring": "consistent"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(8) {
				rng := rand.New(rand.NewPCG(seed, 1))
				cfg := Config{Method: everyMethod[kind], AllowNoServers: true}
				now := mustPool(t, cfg, nil)
				for range 40 {
					for range 1 + rng.IntN(3) {
						cfg.Servers = mutateServers(rng, cfg.Servers, cfg.Method)
					}
					before := now
					known := now.recordsByIdentity()
					now = mustPool(t, cfg, before)
					compareToFresh(t, now, mustPool(t, cfg, nil), known)
					retired := now.TakeOver(before)
					if rng.IntN(4) == 0 {
						now = now.cloneWithAdminAndHealth(nil)
					}
					compareRetired(t, known, now.recordsByIdentity(), retired)
				}
			}
		})
	}
}

// mutateServers adds, removes, changes or moves a line.
func mutateServers(rng *rand.Rand, list []Server, m config.BalancingMethod) []Server {
	if rng.IntN(2) == 0 {
		return append(list, randomServer(rng, m)) // often in the same backing array
	}
	list = slices.Clone(list)
	at := rng.IntN(len(list) + 1)
	switch what := rng.IntN(10); {
	case what < 5 || at == len(list):
		if rng.IntN(2) == 0 {
			at = len(list)
		}
		return slices.Insert(list, at, randomServer(rng, m))
	case what < 8:
		return slices.Delete(list, at, at+1)
	case what < 9:
		list[at].Weight = 1 + rng.IntN(3)
		list[at].Backup = m.AllowsBackup() && rng.IntN(3) == 0
		return list
	}
	moved := list[at]
	return slices.Insert(slices.Delete(list, at, at+1), rng.IntN(len(list)), moved)
}

// randomServer returns a server that is usually unique.
func randomServer(rng *rand.Rand, m config.BalancingMethod) Server {
	names := []int{6, 10_000}[rng.IntN(2)] // few names produce duplicate lines
	n := rng.IntN(names)
	s := Server{
		Name:         fmt.Sprintf("10.1.%d.%d:80", n>>8, n&255),
		ServerParams: config.ServerParams{Weight: 1 + rng.IntN(2), MaxFails: 1, FailTimeout: time.Second},
	}
	s.Backup = m.AllowsBackup() && rng.IntN(5) == 0
	s.Addrs = []Addr{{AddrPort: netip.MustParseAddrPort(s.Name)}}
	switch rng.IntN(8) {
	case 0:
		s.Route = fmt.Sprint("r", n)
	case 1:
		s.Name = "app"
		s.DNSQuery = config.Question{Host: "app"}
		s.Addrs = append(s.Addrs, Addr{Path: fmt.Sprint("/run/", n)})
	}
	return s
}

// compareToFresh compares p with a pool built from scratch, and its records with the previous ones.
func compareToFresh(t *testing.T, p, fresh *Pool, known map[peerIdentity]*peerRecord) {
	t.Helper()
	if len(p.groups()) != len(fresh.groups()) {
		t.Fatalf("%d groups, want %d", len(p.groups()), len(fresh.groups()))
	}
	for n, g := range p.groups() {
		want := fresh.groups()[n]
		if len(g.peers) != len(want.peers) || g.totalWeight != want.totalWeight || g.equalWeights != want.equalWeights {
			t.Fatalf("%d peers of weight %d, want %d of %d", len(g.peers), g.totalWeight, len(want.peers), want.totalWeight)
		}
		for i := range g.peers {
			a := g.peers[i]
			b := want.peers[i]
			id := b.record.identity
			r := g.records[i]
			if r.identity != id || (known[id] != nil && r != known[id]) || a.record != r ||
				g.rrStates[i] != r.rrState || a.pickState.hotState != r.hotState {
				t.Fatalf("the record of %v was not reused", id)
			}
			a.pickState = nil
			a.record = nil
			a.poolState = nil
			b.pickState = nil
			b.record = nil
			b.poolState = nil
			if a != b {
				t.Fatalf("peer %+v, want %+v", a, b)
			}
		}
		compareRings(t, g.methodState, want.methodState)
	}
}

func compareRings(t *testing.T, a, b any) {
	t.Helper()
	r, ok := a.(*hashRing)
	if !ok {
		return
	}
	want := b.(*hashRing)
	if !slices.Equal(r.points, want.points) || !slices.EqualFunc(r.peerIndexesByServer, want.peerIndexesByServer, slices.Equal) {
		t.Fatalf("a ring of %d points, want one of %d", len(r.points), len(want.points))
	}
}

// compareRetired checks that exactly the removed peers are retired.
func compareRetired(t *testing.T, before, now map[peerIdentity]*peerRecord, retired []*Peer) {
	t.Helper()
	gone := 0
	for id, r := range before {
		if now[id] == nil {
			gone++
		}
		if r.retired.Load() != (now[id] == nil) {
			t.Fatalf("retired: %v, there: %v", r.retired.Load(), now[id] != nil)
		}
	}
	if len(retired) != gone {
		t.Fatalf("%d are retired, want %d", len(retired), gone)
	}
}

// Adding, changing or removing one server of thousands neither recomputes the IDs of the others nor allocates for each
// of them.
func TestSingleServerChangeIsCheap(t *testing.T) {
	testtier.NoRace(t)
	for _, name := range []string{"round_robin", "least_time", "hash", "consistent"} {
		const many, most, few = 500, 200, 60 // it used to be five per server
		var table Table
		cfg := Config{Key: "u", AllowNoServers: true, Method: everyMethod[name]}
		r := commit(t, &table, cfg)
		var e ServerEdits
		for i, s := range servers(many + 100) {
			e.Added = append(e.Added, AddedServer{ChangeIndex: uint64(i), Server: s})
		}
		all := e.Added
		n := many
		index := uint64(0)
		lay := func(list []AddedServer) {
			index++
			if err := table.SetOverlay(Overlay{index, map[config.UpstreamKey]ServerEdits{"u": {Added: list}}}); err != nil {
				t.Fatal(err)
			}
		}
		lay(all[:n])
		text := unsafe.StringData(r.Pool().Peers()[7].StickyID)
		added := testing.AllocsPerRun(20, func() { n++; lay(all[:n]) })
		removed := testing.AllocsPerRun(20, func() { n--; lay(all[:n]) })
		changed := testing.AllocsPerRun(20, func() {
			list := slices.Clone(all[:n])
			list[many/2].Server.Weight = 1 + int(index%2)
			lay(list)
		})
		if added > most || (added > few && name != "consistent") || removed > most || changed > most {
			t.Errorf("%s: %v allocations to add one, %v to remove one, %v to change one", name, added, removed, changed)
		}
		if text != unsafe.StringData(r.Pool().Peers()[7].StickyID) {
			t.Errorf("%s: names of unchanged peers were recomputed", name)
		}
	}
}

// BenchmarkAddServer adds one server to an upstream with one configured and 10,000 added servers.
func BenchmarkAddServer(b *testing.B) {
	for _, name := range []string{"round_robin", "consistent"} {
		b.Run(name, func(b *testing.B) {
			const many, more = 10_000, 500
			var table Table
			some := servers(1 + many + more)
			commit(b, &table, Config{Key: "u", AllowNoServers: true, Method: everyMethod[name], Servers: some[:1]})
			var all []AddedServer
			for i, s := range some[1:] {
				all = append(all, AddedServer{ChangeIndex: uint64(i), Server: s, ID: s.LineID("u")})
			}
			index := uint64(0)
			lay := func(n int) {
				index++
				if err := table.SetOverlay(Overlay{index, map[config.UpstreamKey]ServerEdits{"u": {Added: all[:n]}}}); err != nil {
					b.Fatal(err)
				}
			}
			n := many + more
			b.ReportAllocs()
			for b.Loop() {
				n++
				if n > many+more {
					b.StopTimer()
					lay(many)
					n = many + 1
					b.StartTimer()
				}
				lay(n)
			}
		})
	}
}
