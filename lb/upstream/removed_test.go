package upstream

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
)

// discoveredUpstream is an upstream with one server line that is resolved at run time.
type discoveredUpstream struct {
	*Upstream
	t   *testing.T
	cfg Config
}

func newDiscoveredUpstream(t *testing.T, line Server, method config.BalancingMethod, drain time.Duration) *discoveredUpstream {
	cfg := Config{Key: "u", Servers: []Server{line}, Method: method, AllowNoServers: true, DrainRemoved: drain}
	return &discoveredUpstream{Upstream: commit(t, &Table{}, cfg), t: t, cfg: cfg}
}

func (u *discoveredUpstream) answer(text string) {
	if err := u.SetDNSAnswer(u.cfg.Servers[0].DNSQuery, parseRecords(text)); err != nil {
		u.t.Fatal(err)
	}
}

func (u *discoveredUpstream) reload(drain time.Duration) {
	u.cfg.DrainRemoved = drain
	commit(u.t, u.table, u.cfg)
}

func (u *discoveredUpstream) pick(a PickArgs) string {
	peer, err := u.Pool().Pick(&a)
	if err != nil {
		return "none"
	}
	u.Pool().Release(&a, AttemptOutcome{Status: 200})
	return peer.Addr.AddrPort.Addr().String()
}

func (u *discoveredUpstream) expect(a PickArgs, want string) {
	u.t.Helper()
	for range 3 {
		if got := u.pick(a); got != want {
			u.t.Fatalf("picked %s, want %s of %s", got, want, formatPeers(u.Pool()))
		}
	}
}

func TestRemovedServerKeepsItsClients(t *testing.T) {
	t.Parallel()
	srv := parseServerLine("app resolve service=http")
	service := parseServerLine("app resolve")
	service.DNSQuery.Discovery.Provider = "consul"
	for name, c := range map[string]struct {
		line          Server
		before, after string
	}{
		"address":          {parseServerLine("app resolve"), "10.0.0.1 10.0.0.2", "10.0.0.2"},
		"endpoint":         {service, "0 1 80 - 10.0.0.1", "0 1 80 - 10.0.0.2"},
		"priority":         {srv, "0 1 80 a 10.0.0.1; 1 1 80 b 10.0.0.2", "1 1 80 b 10.0.0.2; 2 1 80 c 10.0.0.3"},
		"target moves":     {srv, "0 1 80 a 10.0.0.1", "0 1 80 a 10.0.0.2"},
		"target loses one": {srv, "0 1 80 a 10.0.0.1 10.0.0.2", "0 1 80 a 10.0.0.2"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				u := newDiscoveredUpstream(t, c.line, config.BalancingMethod{}, 0)
				u.answer(c.before)
				old := u.Pool().Peers()[0]
				u.reload(time.Minute)
				clients := []PickArgs{{StickyServerID: old.ID}, {StickyServerID: u.Pool().Peers()[0].ID}, {PlainStickyID: []byte(old.StickyID)}}
				expectAfter := func(d time.Duration, want string) {
					t.Helper()
					time.Sleep(d)
					u.reload(time.Minute)
					if err := u.table.ExpireRemovedServers(time.Now()); err != nil {
						t.Fatal(err)
					}
					for _, a := range clients {
						u.expect(a, want)
					}
				}
				u.answer(c.after)
				expectAfter(59*time.Second, "10.0.0.1")
				u.expect(PickArgs{}, "10.0.0.2")
				u.expect(PickArgs{StickyServerID: u.Pool().Peers()[0].ID}, "10.0.0.2")
				u.answer(c.before)
				if p := u.Pool().Peers()[0]; !p.Same(old) || p.IsTerminating() {
					t.Error("the server that is listed again is not the ordinary one that it was")
				}
				u.answer(c.after)
				expectAfter(59*time.Second, "10.0.0.1")
				expectAfter(time.Second, "10.0.0.2")
			})
		})
	}
}

func TestRemovedServersEndWithTheDirective(t *testing.T) {
	t.Parallel()
	u := newDiscoveredUpstream(t, parseServerLine("app resolve service=http"), config.BalancingMethod{}, time.Hour)
	u.answer("0 1 80 a 10.0.0.1")
	u.answer("0 1 80 b 10.0.0.2; 0 1 80 c 10.0.0.3")
	client := PickArgs{StickyServerID: u.Pool().Peers()[0].ID}
	for _, drain := range []time.Duration{0, time.Hour} {
		u.reload(drain)
		u.expect(client, "10.0.0.2")
		if len(u.Pool().Peers()) != 2 {
			t.Error(formatPeers(u.Pool()))
		}
	}
}

func TestRemovedServersAreLimited(t *testing.T) {
	t.Parallel()
	u := newDiscoveredUpstream(t, parseServerLine("app resolve"), config.BalancingMethod{}, time.Hour)
	for round := range 8 {
		text := ""
		for i := range 200 {
			text += fmt.Sprintf(" 10.0.%d.%d", round, i)
		}
		u.answer(text)
	}
	if n := len(u.Pool().Peers()); n != 200+maxRemovedServers {
		t.Errorf("%d peers", n)
	}
}

func TestKeysHashToOneListedAddress(t *testing.T) {
	t.Parallel()
	for _, method := range []config.BalancingMethod{{Kind: config.Hash}, {Kind: config.Hash, Consistent: true}, {Kind: config.IPHash}} {
		for line, prefix := range map[string]string{"app resolve": "", "app resolve service=http": "0 1 80 a "} {
			plain := newDiscoveredUpstream(t, parseServerLine(line), method, 0)
			draining := newDiscoveredUpstream(t, parseServerLine(line), method, time.Hour)
			for _, addrs := range []string{"10.0.0.1 10.0.0.2 10.0.0.3", "10.0.0.2 10.0.0.4", ""} {
				plain.answer(prefix + addrs)
				draining.answer(prefix + addrs)
				for i := range byte(50) {
					a := PickArgs{HashKey: []byte{i}, ClientAddr: netip.AddrFrom4([4]byte{10, 1, i, 1})}
					draining.expect(a, plain.pick(a))
				}
			}
		}
	}
}

func TestQueueWaitsForTheFirstServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		line := parseServerLine("app resolve")
		w := newQueueFixture(t, QueueConfig{MaxLength: 1, Timeout: time.Minute}, line)
		w.startRequest("a", nil)
		w.expect()
		if err := w.upstream.SetDNSAnswer(line.DNSQuery, parseRecords("10.0.0.1")); err != nil {
			t.Fatal(err)
		}
		w.expect("a app")
	})
}
