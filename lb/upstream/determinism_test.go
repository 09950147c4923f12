package upstream

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/weir-lb/weir/config"
)

// hashAssignments returns the peer chosen for each of many keys or client networks.
func hashAssignments(t *testing.T, p *Pool) (peers []string) {
	t.Helper()
	for n := range 300 {
		var a PickArgs
		a.HashKey = fmt.Append(nil, "key", n)
		a.ClientAddr = netip.AddrFrom4([4]byte{10, byte(n), byte(n * 7), 1})
		peer, err := p.Pick(&a)
		if err != nil {
			t.Fatal(err)
		}
		p.Release(&a, AttemptOutcome{HeaderTime: -1})
		peers = append(peers, peer.AddrText)
	}
	return peers
}

// Nodes that receive the same changes in a different order choose the same server for a key. If they disagree on one
// server's health, the keys of the other servers do not move.
func TestHashIsDeterministicAcrossNodes(t *testing.T) {
	t.Parallel()
	const file = "10.0.0.1:80"
	added := []AddedServer{
		{ChangeIndex: 7, Server: parseServerLine("10.0.0.7:80 weight=3")},
		{ChangeIndex: 4, Server: parseServerLine("10.0.0.2:80")},
		{ChangeIndex: 5, Server: parseServerLine("10.0.0.9:80 weight=2")},
		{ChangeIndex: 6, Server: parseServerLine("10.0.0.3:80")},
	}
	for _, kind := range []string{"hash", "consistent", "ip_hash"} {
		t.Run(fmt.Sprint(kind), func(t *testing.T) {
			t.Parallel()
			node := func(round int) *Upstream {
				var table Table
				cfg := Config{Key: "u", Method: everyMethod[kind], AllowNoServers: true, Servers: []Server{parseServerLine(file)}}
				r := commit(t, &table, cfg)
				for n := range added { // one at a time on this node, all at once on the other
					if round > 0 {
						n = len(added) - 1
					}
					some := slices.Clone(added[:n+1])
					if round > 0 {
						slices.Reverse(some)
					}
					if err := table.SetOverlay(Overlay{uint64(n + 1), map[config.UpstreamKey]ServerEdits{"u": {Added: some}}}); err != nil {
						t.Fatal(err)
					}
				}
				return r
			}
			a := node(0)
			b := node(1)
			want := hashAssignments(t, a.Pool())
			if got := hashAssignments(t, b.Pool()); !slices.Equal(got, want) {
				t.Fatal("two nodes differ")
			}
			unhealthy := b.Pool().Peers()[2]
			b.SetHealth(HealthUpdate{unhealthy.PeerID(), HealthUnhealthy})
			moved := 0
			for i, got := range hashAssignments(t, b.Pool()) {
				switch {
				case want[i] == unhealthy.AddrText:
					moved++
				case got != want[i]:
					t.Errorf("key %d moves from %s to %s, though only %s is unhealthy", i, want[i], got, unhealthy.AddrText)
				}
			}
			if moved == 0 {
				t.Error("the unhealthy server had no keys")
			}
			b.SetHealth(HealthUpdate{unhealthy.PeerID(), HealthUsable})
			if got := hashAssignments(t, b.Pool()); !slices.Equal(got, want) {
				t.Error("keys do not return to a recovered server")
			}
		})
	}
}
