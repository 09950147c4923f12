package simlan

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

const planLease = 5 * time.Second

// apply gives the machine a plan in which holder gets the new connections, and peer may have older ones.
func (m *machine) apply(t *testing.T, holder, peer *machine) netif.Steerer {
	t.Helper()
	s := m.Kernel.(*process).OpenSteerer()
	err := s.Apply(netif.SteeringPlan{
		Addr:       vip,
		Lease:      planLease,
		OnLoopback: m != holder,
		IsHidden:   m != holder,
		Peers:      []netif.SteeringPeer{{Addr: peer.addr, MAC: peer.NIC.MAC()}},
		Groups:     []netif.PortGroup{{Ports: []uint16{80}, Servers: []netip.Addr{holder.addr}, Search: []netip.Addr{peer.addr}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSegmentsFollowLivePlans(t *testing.T) {
	runLAN(t, func(t *testing.T, lan *LAN, a, b *machine, cut map[path]bool) {
		check := func(when string, port uint16, owner, want netip.Addr) {
			t.Helper()
			flow := netif.Flow{Client: netip.AddrPortFrom(client, 40000), Port: port}
			if got := lan.Steer(Segment{Addr: vip, Flow: flow, Owner: owner}); got != want {
				t.Errorf("%s, the segment gets to %v, want %v", when, got, want)
			}
		}
		_ = b.AddOrRenew(eth0, vip, time.Minute) // the process is alive
		a.apply(t, b, b)
		check("without a plan of the holder", 80, a.addr, b.addr)
		b.apply(t, b, a)
		b.kill()
		check("with the plan of a killed process", 80, a.addr, a.addr)
		check("as a SYN", 80, netip.Addr{}, b.addr)
		check("with an unknown connection", 80, gateway, b.addr)
		check("on another port", 81, a.addr, b.addr)
		cut[path{b.addr, a.addr}] = true
		check("over a broken link", 80, a.addr, netip.Addr{})
		time.Sleep(planLease)
		check("after the lease", 80, a.addr, b.addr)
	})
}

func TestPlanHidesAddressFromARP(t *testing.T) {
	runLAN(t, func(t *testing.T, lan *LAN, a, b *machine, _ map[path]bool) {
		_ = a.AddOrRenew(eth0, vip, time.Second) // the process is alive
		s := a.apply(t, b, b)
		if _, responds := lan.Resolve(client, vip); responds {
			t.Error("the machine answers ARP")
		}
		time.Sleep(time.Second)
		if found, _ := a.Addresses(); found[vip] != netif.OnlyOnLoopback {
			t.Errorf("the address has the status %v", found[vip])
		}
		if err := s.Close(); err != nil || len(a.Addrs()) > 0 {
			t.Errorf("Close returns %v, and leaves %v", err, a.Addrs())
		}
	})
}

func TestProbeNeedsPlanOfPeerAndBothDirections(t *testing.T) {
	runLAN(t, func(t *testing.T, _ *LAN, a, b *machine, cut map[path]bool) {
		s := a.apply(t, b, b)
		check := func(when string, want ...netip.Addr) {
			t.Helper()
			time.Sleep(netif.ProbeMemory)
			_, _ = s.Probe(vip) // the next call has the answers
			if got, err := s.Probe(vip); err != nil || !slices.Equal(got.Returned, want) {
				t.Errorf("%s, got %v and the error %v, want %v", when, got, err, want)
			}
		}
		check("without a plan of the peer")
		b.apply(t, b, a)
		check("with that plan", b.addr)
		cut[path{b.addr, a.addr}] = true
		check("without a way back")
	})
}
