package vip

import (
	"encoding/json"
	"errors"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
)

func TestChecksUseTheSimulatedMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSimNetwork(t, 1, 2)
		h := host.Simulated(s.hosts[0])
		s.addresses[0].Run = simHookPath
		s.addresses[1].Prefix = netip.PrefixFrom(s.hosts[0].addr, 24)
		if got := CheckVirtualIPs(h, s.addresses); len(got) != 1 || !strings.Contains(got[0], "configured statically") {
			t.Errorf("got %q, want only a problem with the machine's own address", got)
		}
		for _, noGateway := range []bool{false, true} {
			s.noGateway = noGateway
			if got := GatewayWarning(h, &s.addresses[0]); (got != "") != s.noGateway {
				t.Errorf("without a gateway: %t; warning: %q", s.noGateway, got)
			}
		}
	})
}

func TestLoopbackAddressExpiresUnlessItIsStatic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		machine := newSimNetwork(t, 1, 0).hosts[0]
		h := host.Simulated(machine)
		addrs := []netip.Addr{netip.MustParseAddr("203.0.113.10"), machine.addr}
		if _, err := RenewLoopback(h, addrs); err != nil {
			t.Fatal(err)
		}
		for _, want := range [][]netip.Addr{addrs[:1], nil} {
			if got := LeasedAddrs(h); !slices.Equal(got, want) || !slices.Equal(machine.nic.Addrs(), want) {
				t.Errorf("got %v, and the machine has %v; want %v", got, machine.nic.Addrs(), want)
			}
			time.Sleep(loopbackLease)
		}
	})
}

func TestSimulatedMachineNeverGetsTheRealKernel(t *testing.T) {
	t.Parallel()
	h := host.Simulated(struct{ host.Machine }{})
	if _, err := KernelOf(h).Addresses(); !errors.Is(err, errNoInterfaces) {
		t.Fatalf("got %v, want %v", err, errNoInterfaces)
	}
	list := []config.VirtualIP{{Prefix: netip.MustParsePrefix("10.0.0.1/24")}}
	if got := append(CheckVirtualIPs(h, list), CheckLoopback(h, []netip.Addr{list[0].Addr()})...); len(got) != 2 {
		t.Errorf("got %q, want two problems", got)
	}
}

func TestRealMachineChecksTheHookFile(t *testing.T) {
	t.Parallel()
	_, err := newHookRunner(host.Host{}).exec(t.Context(), cloudCall(filepath.Join(t.TempDir(), "missing")))
	if err == nil || !strings.Contains(err.Error(), `cannot find the "run=" program`) {
		t.Errorf("got %v", err)
	}
}

// synctest fails this test if a goroutine remains, and its clock stops if Close waits for a sync.Mutex.
func TestClosedManagerLeavesNoGoroutineDespiteHungHooks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSimNetwork(t, 1, 1)
		s.provider = &simProvider{calls: map[*simHost]int{}}
		s.addresses[0].Run = simHookPath
		s.hosts[0].hookHangs = true
		m := NewVIPManager(host.Simulated(s.hosts[0]), s.addresses)
		go m.Hold(1, InMajority)
		synctest.Wait()
		m.Close()
		time.Sleep(hookTimeout)
	})
}

// Gossip can reassign an address before either of its holders has probed again.
func TestReleaseAfterPartitionSendsClientsToRemainingHolder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSimNetwork(t, 2, 1)
		remaining := NewVIPManager(host.Simulated(s.hosts[0]), s.addresses)
		defer remaining.Close()
		leaving := NewVIPManager(host.Simulated(s.hosts[1]), s.addresses)
		defer leaving.Close()
		remaining.Hold(1, InMajority)
		s.setLinkDead(s.hosts[0], true)
		leaving.Hold(1, InMajority)
		if machine, _ := s.lan.Resolve(simGateway, s.addresses[0].Addr()); machine != s.hosts[1].addr {
			t.Fatalf("during the partition, clients send to %s", machine)
		}
		s.setLinkDead(s.hosts[0], false)
		leaving.Hold(0, InMajority)
		s.checkOnly(s.hosts[0])
	})
}

// The privileged process of another version sends these field names.
func TestStateJSON(t *testing.T) {
	t.Parallel()
	const want = `{"Able":true,"Held":true,"Left":true,"Why":"a"}`
	if got, err := json.Marshal(VIPState{Able: true, Held: true, Left: true, Why: "a"}); string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
