package upstream

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// localityConfig returns an upstream whose first local servers are in the node's locality.
func localityConfig(method string, local, total int) Config {
	cfg := Config{
		Method:   everyMethod[method],
		Servers:  servers(total),
		Locality: LocalityConfig{"here", config.LocalityPreference{MinServers: 1, MinPercent: 70}},
	}
	for i := range cfg.Servers {
		cfg.Servers[i].Locality = "there"
		if i < local {
			cfg.Servers[i].Locality = "here"
		}
	}
	return cfg
}

// pickedLocalities starts many concurrent requests at time now and returns the localities of their peers.
func pickedLocalities(t *testing.T, p *Pool, now time.Duration) string {
	t.Helper()
	seen := map[string]bool{}
	args := make([]PickArgs, 300)
	for i := range args {
		args[i].Now = int64(now)
		peer, err := p.Pick(&args[i])
		if err != nil {
			t.Fatal(err)
		}
		seen[peer.Locality] = true
	}
	for i := range args {
		p.Release(&args[i], AttemptOutcome{Now: int64(now)})
	}
	return strings.Join(slices.Sorted(maps.Keys(seen)), " ")
}

func TestLocalitySpillOver(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"round_robin", "least_conn", "least_time", "random", "random_two"} {
		for _, total := range []int{8, 40} { // large groups use the rank index
			t.Run(fmt.Sprint(method, total), func(t *testing.T) {
				p := mustPool(t, localityConfig(method, 4, total), nil)
				expect := func(now time.Duration, want, why string) {
					t.Helper()
					if got := pickedLocalities(t, p, now); got != want {
						t.Errorf("%s: picked %q, want %q", why, got, want)
					}
				}
				setUnhealthy := func(n int) {
					unhealthy := p.Peers()[:n]
					p = p.cloneWithAdminAndHealth(func(peer *Peer) (AdminState, HealthStatus) {
						if slices.ContainsFunc(unhealthy, peer.Same) {
							return AdminNone, HealthUnhealthy
						}
						return AdminNone, HealthUsable
					})
				}
				expect(0, "here", "all healthy")
				setUnhealthy(1)
				expect(0, "here", "75% healthy")
				setUnhealthy(2)
				expect(0, "here there", "50% healthy")
				setUnhealthy(4)
				expect(0, "there", "none healthy")
				setUnhealthy(0)

				// One request fails on every local server and is then retried remotely. max_fails disables those servers.
				a := &PickArgs{Now: int64(time.Second)}
				for attempt := range 5 {
					if peer, err := p.Pick(a); err != nil || (peer.Locality == "here") != (attempt < 4) {
						t.Fatalf("attempt %d: %+v, %v", attempt, peer, err)
					}
					p.Release(a, AttemptOutcome{Now: a.Now, Failed: attempt < 4})
				}
				expect(2*time.Second, "there", "after max_fails")
				pickedLocalities(t, p, time.Minute) // trial requests
				expect(2*time.Minute, "here", "after fail_timeout")
			})
		}
	}
}

func TestLocalityLimitsAndSticky(t *testing.T) {
	cfg := localityConfig("round_robin", 1, 3)
	cfg.Servers[2].Backup = true
	p := mustPool(t, cfg, nil)
	remote := p.Peers()[1]
	if peer, _ := p.Pick(&PickArgs{StickyServerID: remote.ID}); peer != remote {
		t.Errorf("a sticky session moved to %s", peer.AddrText)
	}
	_, list, _ := p.CloneForDryRun().PickExplained(&PickArgs{})
	if got := list[1].String(); !strings.HasSuffix(got, " in there (weight 1, 1 active): in another locality") || list[2].Reason != ReasonUnusedBackup {
		t.Error(list)
	}
	if got := p.DescribeLocality(0); got != "1 of 1 servers in here are available (min_servers=1 min_available=70%), preferring the local servers" {
		t.Error(got)
	}
	var a PickArgs
	if n := testing.AllocsPerRun(100, func() { pickRelease(p, &a, a.Now+localityCheckInterval) }); n != 0 {
		t.Errorf("%v allocations", n)
	}

	cfg.Locality.MinServers = 2
	if got := pickedLocalities(t, mustPool(t, cfg, nil), 0); got != "here there" {
		t.Errorf("below min_servers: %s", got)
	}
	cfg.Locality.MinServers = 1
	cfg.Servers[0].MaxConns = 5
	if got := pickedLocalities(t, mustPool(t, cfg, nil), 0); got != "here there" {
		t.Errorf("at max_conns: %s", got)
	}
}

// BenchmarkPickLocality is BenchmarkPick with a third of the servers in the node's locality.
func BenchmarkPickLocality(b *testing.B) {
	for _, name := range []string{"round_robin", "least_conn"} {
		for _, n := range []int{10, 1000} {
			b.Run(fmt.Sprintf("%s/%d", name, n), func(b *testing.B) {
				p := mustPool(b, localityConfig(name, n/3, n), nil)
				var a PickArgs
				var now int64
				b.ReportAllocs()
				for b.Loop() {
					now += int64(time.Microsecond)
					pickRelease(p, &a, now)
				}
			})
		}
	}
}
