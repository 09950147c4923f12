package upstream

import (
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

var appQuery = config.Question{Host: "app"}

// commitLines commits an upstream with the given server lines.
func commitLines(t testing.TB, table *Table, lines ...string) *Upstream {
	t.Helper()
	cfg := Config{Key: "u", AllowNoServers: true}
	for _, text := range lines {
		cfg.Servers = append(cfg.Servers, parseServerLine(text))
	}
	return commit(t, table, cfg)
}

func commit(t testing.TB, table *Table, cfg Config) *Upstream {
	t.Helper()
	c, err := table.Prepare(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := table.Commit([]*PreparedChange{c}); err != nil {
		t.Fatal(err)
	}
	return table.Find(cfg.Key)
}

func setDNSAnswer(t testing.TB, r *Upstream, text string) {
	t.Helper()
	if err := r.SetDNSAnswer(appQuery, parseRecords(text)); err != nil {
		t.Fatal(err)
	}
}

// setAdminStates applies an overlay that has only admin states.
func setAdminStates(t *testing.T, table *Table, index uint64, states map[ServerID]AdminState) {
	t.Helper()
	if err := table.SetOverlay(Overlay{index, map[config.UpstreamKey]ServerEdits{"u": {AdminStates: states}}}); err != nil {
		t.Fatal(err)
	}
}

// expect checks the peers and their states.
func expect(t *testing.T, r *Upstream, peers, states string) {
	t.Helper()
	if got := formatPeers(r.Pool()); got != peers {
		t.Errorf("peers %q, want %q", got, peers)
	}
	var got string
	for i, p := range r.Pool().Status(0).Peers {
		if i > 0 {
			got += " "
		}
		got += p.State.String()
	}
	if got != states {
		t.Errorf("states %q, want %q", got, states)
	}
}

func peerIDsByAddr(r *Upstream) map[string]PeerID {
	m := map[string]PeerID{}
	for _, p := range r.Pool().Peers() {
		m[p.AddrText] = p.PeerID()
	}
	return m
}

// The inputs of an upstream combine correctly and survive reloads.
func TestInputsCombineAcrossReloads(t *testing.T) {
	t.Parallel()
	var table Table
	r := commitLines(t, &table, "app resolve", "10.9.9.9:80")
	expect(t, r, "10.9.9.9:80", "up")
	setDNSAnswer(t, r, "10.0.0.1 10.0.0.2")
	r.SetHealth(HealthUpdate{peerIDsByAddr(r)["10.0.0.1:80"], HealthUnhealthy}, HealthUpdate{peerIDsByAddr(r)["10.9.9.9:80"], HealthChecking})
	setAdminStates(t, &table, 1, map[ServerID]AdminState{NewServerID("u", "10.0.0.2:80"): AdminDrain})
	expect(t, r, "app=10.0.0.1:80 app=10.0.0.2:80 10.9.9.9:80", "unhealthy draining checking")

	// A reload of the same lines changes only the parameters it sets.
	if again := commitLines(t, &table, "10.9.9.9:80 backup", "app resolve weight=2"); again != r {
		t.Error("another upstream")
	}
	expect(t, r, "app=10.0.0.1:80*2 app=10.0.0.2:80*2 b:10.9.9.9:80", "unhealthy draining checking")

	// A peer that was removed returns without a health status. An admin state lasts until it is cleared.
	setDNSAnswer(t, r, "10.0.0.3")
	expect(t, r, "app=10.0.0.3:80*2 b:10.9.9.9:80", "up checking")
	setDNSAnswer(t, r, "10.0.0.1 10.0.0.2")
	expect(t, r, "app=10.0.0.1:80*2 app=10.0.0.2:80*2 b:10.9.9.9:80", "up draining checking")
	setAdminStates(t, &table, 2, nil)
	expect(t, r, "app=10.0.0.1:80*2 app=10.0.0.2:80*2 b:10.9.9.9:80", "up up checking")

	// A DNS answer is dropped with the last line that needs it.
	commitLines(t, &table, "10.9.9.9:80")
	commitLines(t, &table, "app resolve", "10.9.9.9:80")
	expect(t, r, "10.9.9.9:80", "checking")
	if err := r.SetDNSAnswer(config.Question{Host: "nobody"}, parseRecords("10.0.0.1")); err != nil {
		t.Error(err)
	}
	expect(t, r, "10.9.9.9:80", "checking")

	if err := table.Commit(nil); err != nil {
		t.Fatal(err)
	}
	if table.Find("u") != nil || !r.Pool().Peers()[0].Retired() {
		t.Error("an upstream that no configuration names is still there")
	}
}

// A change to any input between Prepare and Commit takes effect.
func TestUpdatesBetweenPrepareAndCommit(t *testing.T) {
	t.Parallel()
	var table Table
	r := commitLines(t, &table, "app resolve", "10.9.9.9:80")
	setDNSAnswer(t, r, "10.0.0.1")
	cfg := Config{Key: "u", AllowNoServers: true, Servers: []Server{parseServerLine("app resolve weight=5"), parseServerLine("10.9.9.9:80")}}
	for _, change := range []func(){
		func() { setDNSAnswer(t, r, "10.0.0.2") },
		func() { r.SetHealth(HealthUpdate{peerIDsByAddr(r)["10.9.9.9:80"], HealthUnhealthy}) },
	} {
		c, err := table.Prepare(cfg)
		if err != nil {
			t.Fatal(err)
		}
		change()
		if err := table.Commit([]*PreparedChange{c}); err != nil {
			t.Fatal(err)
		}
	}
	expect(t, r, "app=10.0.0.2:80*5 10.9.9.9:80", "up unhealthy")
}

// Remaining peers keep their runtime state. New ones start as configured.
func TestPeersKeepStateAcrossChanges(t *testing.T) {
	t.Parallel()
	var table Table
	r := commit(t, &table, Config{Key: "u", AllowNoServers: true, InitialHealth: HealthChecking, Servers: []Server{parseServerLine("app resolve")}})
	setDNSAnswer(t, r, "10.0.0.1 10.0.0.2")
	expect(t, r, "app=10.0.0.1:80 app=10.0.0.2:80", "checking checking")
	r.SetHealth(HealthUpdate{Peer: peerIDsByAddr(r)["10.0.0.2:80"]}, HealthUpdate{Peer: PeerID{Addr: "nobody"}})
	var a PickArgs
	p, err := r.Pool().Pick(&a)
	if err != nil || p.AddrText != "10.0.0.2:80" {
		t.Fatal(p, err)
	}
	p.InitIdleConns("idle")
	setDNSAnswer(t, r, "10.0.0.2 10.0.0.3")
	expect(t, r, "app=10.0.0.2:80 app=10.0.0.3:80", "up checking")
	if st := r.Pool().Status(0).Peers[0]; st.ActiveRequests != 1 || st.Requests != 1 || r.Pool().Peers()[0].IdleConns() != "idle" {
		t.Errorf("the unchanged peer lost state: %+v", st)
	}
	r.SetHealth(HealthUpdate{peerIDsByAddr(r)["10.0.0.2:80"], HealthUnhealthy})
	if st := r.Pool().Status(0).Peers[0]; st.ActiveRequests != 1 || st.State != StateUnhealthy {
		t.Errorf("after a health update: %+v", st)
	}
	setDNSAnswer(t, r, "10.0.0.3")
	if !p.Retired() || r.Pool().Status(0).RemovedPeersInUse != 1 {
		t.Error("a removed peer with an active request is not tracked as a zombie")
	}
	r.Pool().Release(&a, AttemptOutcome{Status: 200})
	if r.Pool().Status(0).RemovedPeersInUse != 0 {
		t.Error("the zombie peer was not removed")
	}
}

// Changed fires only when peers are added or removed.
func TestChangedSignalsOnlyMembership(t *testing.T) {
	t.Parallel()
	var table Table
	r := commitLines(t, &table, "app resolve", "10.9.9.9:80")
	for _, c := range []struct {
		what string
		do   func()
		want bool
	}{
		{"an answer", func() { setDNSAnswer(t, r, "10.0.0.1 10.0.0.2") }, true},
		{"the same answer", func() { setDNSAnswer(t, r, "10.0.0.1 10.0.0.2") }, false},
		{"a health update", func() { r.SetHealth(HealthUpdate{peerIDsByAddr(r)["10.0.0.1:80"], HealthUnhealthy}) }, false},
		{"an admin state", func() { setAdminStates(t, &table, 1, map[ServerID]AdminState{1: AdminDown}) }, false},
		{"a reload with another weight", func() { commitLines(t, &table, "app resolve weight=2", "10.9.9.9:80") }, false},
		{"a shorter answer", func() { setDNSAnswer(t, r, "10.0.0.2") }, true},
		{"a reload without a line", func() { commitLines(t, &table, "app resolve") }, true},
	} {
		got := false
		r.OnPeersChanged(func() { got = true })
		c.do()
		if got != c.want {
			t.Errorf("%s: notified %v, want %v", c.what, got, c.want)
		}
	}
}

// A pick concurrent with DNS, health and configuration changes always finds a peer, possibly from the previous pool.
func TestPickSucceedsDuringUpdates(t *testing.T) {
	t.Parallel()
	var table Table
	r := commitLines(t, &table, "app resolve")
	setDNSAnswer(t, r, "10.0.0.1")
	done := make(chan struct{})
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-done:
					return
				default:
				}
				a := PickArgs{Now: int64(n)}
				pool := r.Pool()
				if _, err := pool.Pick(&a); err != nil {
					t.Error(err)
					return
				}
				pool.Release(&a, AttemptOutcome{Now: int64(n), Status: 200})
			}
		})
	}
	for i := range 500 {
		setDNSAnswer(t, r, []string{"10.0.0.1", "10.0.0.2 10.0.0.3"}[i%2])
		r.SetHealth(HealthUpdate{peerIDsByAddr(r)["10.0.0.2:80"], HealthUnhealthy})
		if i%50 == 0 {
			commitLines(t, &table, "app resolve", "10.9.9.9:80")
		}
	}
	close(done)
	wg.Wait()
	for i := range 2 {
		setDNSAnswer(t, r, []string{"10.0.0.1", "10.0.0.2"}[i])
	}
	if z := r.Pool().Status(0).RemovedPeersInUse; z != 0 {
		t.Errorf("%d zombies without active requests", z)
	}
}

// BenchmarkSetHealth measures a batch of a thousand health updates.
func BenchmarkSetHealth(b *testing.B) {
	var table Table
	r := commit(b, &table, Config{Key: "u", Method: everyMethod["consistent"], Servers: servers(1000)})
	var list []HealthUpdate
	for _, p := range r.Pool().Peers() {
		list = append(list, HealthUpdate{Peer: p.PeerID()})
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		for j := range list {
			list[j].Health = HealthStatus(1 + i%2)
		}
		r.SetHealth(list...)
	}
	if st := r.Pool().Status(int64(time.Second)).Peers[0].State; st == StateUp {
		b.Error(st)
	}
}

// An http and a stream upstream with the same name are fully independent, and the http one keeps the IDs it had before
// stream upstreams existed.
func TestHTTPAndStreamUpstreamsWithSameName(t *testing.T) {
	t.Parallel()
	http := config.UpstreamKeyOf(config.InHTTP, "db")
	stream := config.UpstreamKeyOf(config.InStream, "db")
	var table Table
	overlay := Overlay{1, map[config.UpstreamKey]ServerEdits{stream: {Removed: map[ServerID]bool{NewServerID(stream, "10.0.0.1:80"): true}}}}
	if err := table.SetOverlay(overlay); err != nil {
		t.Fatal(err)
	}
	var changes []*PreparedChange
	for _, key := range []config.UpstreamKey{http, stream} {
		c, err := table.Prepare(Config{Key: key, AllowNoServers: true, Servers: []Server{parseServerLine("10.0.0.1:80"), parseServerLine("10.0.0.2:80")}})
		if err != nil {
			t.Fatal(err)
		}
		changes = append(changes, c)
	}
	if err := table.Commit(changes); err != nil {
		t.Fatal(err)
	}
	expect(t, table.Find("db"), "10.0.0.1:80 10.0.0.2:80", "up up")
	expect(t, table.Find(stream), "10.0.0.2:80", "up")
	one := table.Find("db").Pool().Peers()[1]
	other := table.Find(stream).Pool().Peers()[0]
	if one.ID == other.ID || one.PeerID().Key() == other.PeerID().Key() {
		t.Error("the servers have the same ID")
	}
	if one.ID != 0x52b093e13d19bc54 || one.PeerID().Key() != 0x5410810910eb1240 {
		t.Errorf("the server of http is %#x, in reports %#x", one.ID, one.PeerID().Key())
	}
}
