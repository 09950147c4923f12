package simlan

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

var (
	gateway = netip.MustParseAddr("10.0.0.254")
	client  = netip.MustParseAddr("10.0.0.200")
	remote  = netip.MustParseAddr("192.0.2.1")
	vip     = netip.MustParseAddr("10.0.0.100")
	payload = netif.ProbePayload{Rank: 3}
	eth0    = netif.Interface{Name: interfaceName, Index: interfaceIndex}
)

// machine is a NIC with one process.
type machine struct {
	*NIC
	netif.Kernel
	netif.ProbeConn
	addr netip.Addr
	kill func()
}

type path struct{ from, to netip.Addr }

// runLAN runs f with two machines on fake time. No frames pass on the paths that f adds to cut.
func runLAN(t *testing.T, f func(t *testing.T, lan *LAN, a, b *machine, cut map[path]bool)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cut := map[path]bool{}
		lan := New(gateway, func(from, to netip.Addr) bool { return !cut[path{from, to}] })
		attach := func(addr string) *machine {
			m := &machine{addr: netip.MustParseAddr(addr)}
			m.NIC = lan.Attach(netip.PrefixFrom(m.addr, 24))
			m.Kernel, m.kill = m.Open()
			m.ProbeConn, _ = m.OpenProbeConn(eth0, false)
			return m
		}
		f(t, lan, attach("10.0.0.1"), attach("10.0.0.2"), cut)
	})
}

func (m *machine) checkReceived(t *testing.T, want ...netif.ProbeMessage) {
	t.Helper()
	var got []netif.ProbeMessage
	for len(m.ProbeConn.(*probeConn).inbox) > 0 {
		msg, _ := m.Receive()
		got = append(got, msg)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s received %v, want %v", m.addr, got, want)
	}
}

func checkAddrs(t *testing.T, got []netip.Addr, want ...netip.Addr) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestKilledProcessChangesNothingAndItsLeasesExpire(t *testing.T) {
	runLAN(t, func(t *testing.T, lan *LAN, a, b *machine, _ map[path]bool) {
		a.AddOrRenew(eth0, vip, time.Second)
		a.AddToLoopback(remote, 2*time.Second)
		time.AfterFunc(time.Millisecond, a.kill)
		_, receiveErr := a.Receive()
		_, openErr := a.OpenProbeConn(eth0, false)
		errs := []error{
			receiveErr, openErr, a.Probe(vip, nil, payload), a.Announce(vip, nil, netif.AsRequest),
			a.AddOrRenew(eth0, vip, time.Hour), a.AddToLoopback(remote, time.Hour), a.Remove(eth0, vip),
		}
		if slices.Contains(errs, nil) {
			t.Errorf("a call succeeded after the kill: %v", errs)
		}
		a.Close()
		b.checkReceived(t)
		checkAddrs(t, a.Addrs(), vip, remote)
		checkAddrs(t, lan.Holders(vip), a.addr)
		checkAddrs(t, lan.Holders(remote))

		next, _ := a.Open()
		if found, err := next.Addresses(); found[vip] != netif.LeaseExpiring || found[a.addr] != netif.AddedExternally {
			t.Errorf("the next process finds %v, %v", found, err)
		}
		time.Sleep(time.Second)
		checkAddrs(t, lan.Holders(vip))
		checkAddrs(t, a.Addrs(), remote)
	})
}

func TestProbeNeedsBothDirectionsAndACarrier(t *testing.T) {
	runLAN(t, func(t *testing.T, _ *LAN, a, b *machine, cut map[path]bool) {
		probe := netif.ProbeMessage{Addr: vip, MAC: a.NIC.MAC(), Payload: payload, IsProbe: true}
		b.AddOrRenew(eth0, vip, time.Hour)
		a.Probe(vip, nil, payload)
		a.checkReceived(t, netif.ProbeMessage{Addr: vip, MAC: b.NIC.MAC(), IsReply: true})
		b.checkReceived(t, probe)

		cut[path{b.addr, a.addr}] = true
		a.Probe(vip, nil, payload)
		a.checkReceived(t)
		b.checkReceived(t, probe)

		b.SetCarrier(false)
		a.Probe(vip, nil, payload)
		b.checkReceived(t)
		if !a.Ping(eth0, gateway, time.Second) || b.Ping(eth0, gateway, time.Second) {
			t.Error("exactly the machine with a carrier must reach the gateway")
		}
	})
}

func TestClientThatMissesAnAnnouncementWaitsForItsCacheToExpire(t *testing.T) {
	runLAN(t, func(t *testing.T, lan *LAN, a, b *machine, cut map[path]bool) {
		check := func(from, want netip.Addr, wantOK bool) {
			t.Helper()
			if got, ok := lan.Resolve(from, vip); got != want || ok != wantOK {
				t.Errorf("%s: got %s, %t; want %s, %t", from, got, ok, want, wantOK)
			}
		}
		check(client, netip.Addr{}, false)
		b.AddOrRenew(eth0, vip, time.Hour)
		check(client, b.addr, true)
		check(remote, b.addr, true)

		a.AddOrRenew(eth0, vip, time.Hour)
		time.Sleep(2 * arpLifetime)
		check(remote, b.addr, true)
		cut[path{a.addr, gateway}] = true
		a.Announce(vip, nil, netif.AsRequest)
		clear(cut)
		check(client, a.addr, true)

		b.Remove(eth0, vip)
		time.Sleep(arpLifetime - time.Second)
		check(remote, b.addr, false)
		time.Sleep(time.Second)
		check(remote, a.addr, true)
	})
}
