package upstream

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// sites has the priorities 10, 20 and 30. The third byte of an address is its priority.
const sites = "10 1 80 a. 10.0.10.1; 20 1 80 b. 10.0.20.1; 20 3 80 c. 10.0.20.2; 30 1 80 d. 10.0.30.1; 30 1 80 e. 10.0.30.2"

func newPriorityUpstream(t *testing.T, method config.BalancingMethod, lines ...string) *discoveredUpstream {
	cfg := Config{Key: "u", Method: method, AllowNoServers: true, DrainRemoved: time.Hour}
	for _, line := range lines {
		cfg.Servers = append(cfg.Servers, parseServerLine(line))
	}
	u := &discoveredUpstream{Upstream: commit(t, &Table{}, cfg), t: t, cfg: cfg}
	u.answer(sites)
	return u
}

func siteOf(peer *Peer) byte { return peer.Addr.AddrPort.Addr().As4()[2] }

func (u *discoveredUpstream) setHealthOfSite(site byte, health HealthStatus) {
	for _, peer := range u.Pool().Peers() {
		if siteOf(peer) == site {
			u.SetHealth(HealthUpdate{Peer: peer.PeerID(), Health: health})
		}
	}
}

func argsOfClient(i int) PickArgs {
	return PickArgs{HashKey: fmt.Append(nil, i), ClientAddr: netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), 1})}
}

// sitesTried returns the sites that a request tries until no peer is left.
func sitesTried(p *Pool, a PickArgs) (order []byte) {
	for {
		peer, err := p.Pick(&a)
		if err != nil {
			return order
		}
		order = append(order, siteOf(peer))
		p.Release(&a, AttemptOutcome{HeaderTime: -1})
	}
}

func TestAllPrioritiesAreTriedInOrder(t *testing.T) {
	t.Parallel()
	for name, method := range everyMethod {
		u := newPriorityUpstream(t, method, "app resolve service=http")
		expect := func(want ...byte) {
			t.Helper()
			for i := range 50 {
				if got := sitesTried(u.Pool(), argsOfClient(i)); !slices.Equal(got, want) {
					t.Fatalf("%s: tried %v, want %v", name, got, want)
				}
			}
		}
		expect(10, 20, 20, 30, 30)
		u.setHealthOfSite(10, HealthUnhealthy)
		expect(20, 20, 30, 30)
		u.setHealthOfSite(20, HealthUnhealthy)
		expect(30, 30)
		u.setHealthOfSite(20, HealthUsable)
		expect(20, 20, 30, 30)
	}
}

func TestBackupLinesFollowAllPriorities(t *testing.T) {
	t.Parallel()
	for lines, want := range map[string][]byte{
		"app resolve service=http, 10.0.5.1:80 backup": {10, 20, 20, 30, 30, 5},
		"app resolve service=http backup, 10.0.5.1:80": {5, 10, 20, 20, 30, 30},
	} {
		u := newPriorityUpstream(t, config.BalancingMethod{}, strings.Split(lines, ", ")...)
		if got := sitesTried(u.Pool(), PickArgs{}); !slices.Equal(got, want) {
			t.Errorf("%s: tried %v, want %v", lines, got, want)
		}
	}
}

func TestLaterPriorityKeepsWeightsAndHashes(t *testing.T) {
	t.Parallel()
	answer := sites
	for i := range 300 { // so that a draw from all backup servers rarely hits priority 20
		answer += fmt.Sprintf("; 40 1 80 f%d. 10.%d.40.%d", i, i>>8, i&255)
	}
	for name, method := range everyMethod {
		u := newPriorityUpstream(t, method, "app resolve service=http")
		u.answer(answer)
		u.setHealthOfSite(10, HealthUnhealthy)
		counts := map[string]int{}
		for i := range 400 {
			addr := u.pick(argsOfClient(i))
			counts[addr]++
			if u.Pool().hashes() {
				u.expect(argsOfClient(i), addr)
			}
		}
		light := counts["10.0.20.1"]
		followsWeights := !method.Two && method.Kind != config.LeastTime
		if light+counts["10.0.20.2"] != 400 || (followsWeights && (light < 50 || light > 150)) {
			t.Errorf("%s: %v", name, counts)
		}
	}
}

func TestClientStaysOnLaterPriority(t *testing.T) {
	t.Parallel()
	u := newPriorityUpstream(t, everyMethod["ip_hash"], "app resolve service=http")
	client := PickArgs{StickyServerID: u.Pool().Peers()[4].ID}
	u.expect(client, "10.0.30.2")
	u.answer("10 1 80 a. 10.0.10.1") // drain_removed keeps the others
	u.expect(client, "10.0.30.2")
}

func TestAvoidingFailedPeersStaysWithinPriority(t *testing.T) {
	t.Parallel()
	u := newPriorityUpstream(t, config.BalancingMethod{}, "app resolve service=http")
	u.answer("10 1 80 a. 10.0.10.1; 20 1 80 b. 10.0.20.1; 20 1 80 c. 10.0.20.2; 30 1 80 d. 10.0.30.1")
	u.cfg.Servers = slices.Clone(u.cfg.Servers)
	u.cfg.Servers[0].MaxFails = 9
	u.reload(0)
	u.setHealthOfSite(10, HealthUnhealthy)
	for range 2 {
		failRelease(u.Pool(), &PickArgs{}, 0)
	}
	if got := retryOrder(u.Pool(), 0); got[2] != 2 {
		t.Errorf("tried the backup peers %v, want priority 30 last", got)
	}
}

func TestDryRunExplainsPriorities(t *testing.T) {
	t.Parallel()
	u := newPriorityUpstream(t, config.BalancingMethod{}, "app resolve service=http")
	u.answer("10 1 80 a. 10.0.10.1; 20 1 80 b. 10.0.20.1; 30 9 80 c. 10.0.30.1; 30 1 80 d. 10.0.30.2")
	u.setHealthOfSite(10, HealthUnhealthy)
	_, list, err := u.Pool().CloneForDryRun().PickExplained(&PickArgs{})
	if err != nil || list[1].Reason != ReasonPicked || list[2].Reason != ReasonUnusedBackup {
		t.Errorf("got %v, %v", list, err)
	}
}
