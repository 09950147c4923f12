package upstream

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/sticky"
)

func routedConfig(lines ...string) Config {
	cfg := Config{Key: "u", AllowNoServers: true, Sticky: sticky.Config{Kind: sticky.Route}}
	for _, line := range lines {
		cfg.Servers = append(cfg.Servers, parseServerLine(line))
	}
	return cfg
}

func expectStickyMisses(t *testing.T, p *Pool, want string) {
	t.Helper()
	got := ""
	for _, count := range p.StickyMisses(0) {
		got += fmt.Sprintf("%s=%d;", count.Cause, count.Requests)
	}
	if got != want {
		t.Errorf("the sticky misses are %q, want %q", got, want)
	}
}

func TestStickyMissesByStateOfServer(t *testing.T) {
	t.Parallel()
	var table Table
	u := commit(t, &table, routedConfig("10.0.0.1:80 route=gone"))
	cfg := routedConfig("10.0.0.2:80 route=full", "10.0.0.3:80 route=down", "10.0.0.4:80 route=sick", "10.0.0.5:80 route=drain", "10.0.0.6:80")
	cfg.Servers[0].MaxConns = 1
	cfg.Servers[1].Down = true
	cfg.Servers[3].Drain = true
	commit(t, &table, cfg)
	u.SetHealth(HealthUpdate{Peer: peerIDsByAddr(u)["10.0.0.4:80"], Health: HealthUnhealthy})
	beginRequest(t, u)
	for _, route := range []string{"", "drain", "gone", "full", "down", "sick", "nonsense"} {
		requestWithCookie(t, u.Pool(), route, 1)
	}
	const want = "removed=1;down=1;unhealthy=1;max_conns=1;invalid=1;"
	expectStickyMisses(t, u.Pool(), want)

	upgraded := commit(t, &Table{}, cfg)
	upgraded.Load(u.Save(1), 1)
	expectStickyMisses(t, upgraded.Pool(), want)
}

func TestRetriedRequestIsOneStickyMiss(t *testing.T) {
	t.Parallel()
	p := mustPool(t, routedConfig("10.0.0.1:80 route=a", "10.0.0.2:80", "10.0.0.3:80"), nil)
	for _, want := range []string{"failed=1;", "failed=2;"} { // the second request finds no server at all
		var a PickArgs
		p.BindSticky(&a, &sticky.State{}, []byte("a"), 0)
		for _, err := p.Pick(&a); err == nil; _, err = p.Pick(&a) {
			p.Release(&a, AttemptOutcome{Failed: true})
		}
		expectStickyMisses(t, p, want)
	}
}

func TestStickyMissesOfIgnoredIDs(t *testing.T) {
	t.Parallel()
	p, _ := encryptedPool(t, "u", "c", testKey(1, sticky.KeyActive))
	_, cookie := requestWithCookie(t, p, "", 1)
	for _, value := range []string{cookie, p.Peers()[0].StickyID, "nonsense"} {
		requestWithCookie(t, p, value, 100_000_000)
	}
	expectStickyMisses(t, p, "unencrypted=1;expired=1;invalid=1;")

	p = mustPool(t, Config{Servers: servers(2), Sticky: sticky.Config{Kind: sticky.Learn, Sessions: sticky.NewTable(1<<16, time.Hour)}}, nil)
	requestWithCookie(t, p, "session", 1)
	expectStickyMisses(t, p, "unknown_session=1;")
}
