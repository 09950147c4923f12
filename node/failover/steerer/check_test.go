package steerer

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/simlan"
	"github.com/weir-lb/weir/node/failover/netif"
)

var (
	sharedAddr = netip.MustParseAddr("10.0.0.200")
	ownAddr    = netip.MustParseAddr("10.0.0.1")
	peerAddr   = netip.MustParseAddr("10.0.0.2")
)

func newCheckedSteerer() *Steerer {
	kernel, _ := simlan.New(netip.Addr{}, nil).Attach(netip.PrefixFrom(ownAddr, 24)).Open()
	return New(kernel, Limits{
		VirtualIPs: []config.VirtualIP{
			{Prefix: netip.PrefixFrom(sharedAddr, 24)},
			{Prefix: netip.MustParsePrefix("10.0.0.201/24"), ClosesConnections: true},
			{Prefix: netip.MustParsePrefix("10.0.0.202/32"), Cloud: true},
		},
		AllowsPort: func(addr netip.AddrPort, isUDP bool) bool { return addr.Port() == 80 && !isUDP },
	})
}

func validPlan() netif.SteeringPlan {
	return netif.SteeringPlan{
		Addr:   sharedAddr,
		Lease:  5 * time.Second,
		Peers:  []netif.SteeringPeer{{Addr: peerAddr, MAC: "02:00:00:00:00:02"}},
		Groups: []netif.PortGroup{{Ports: []uint16{80}, Servers: []netip.Addr{ownAddr, peerAddr}, Search: []netip.Addr{peerAddr}}},
	}
}

func TestPlansAreCheckedAgainstConfigurationAndSubnet(t *testing.T) {
	t.Parallel()
	s := newCheckedSteerer()
	check := func(plan netif.SteeringPlan) error {
		l, err := s.findLink(plan.Addr)
		if err != nil {
			return err
		}
		return s.checkPlan(&plan, &l)
	}
	if err := check(validPlan()); err != nil {
		t.Fatal(err)
	}
	type plan = netif.SteeringPlan
	for _, c := range []struct {
		want   string
		change func(*plan)
	}{
		{"does not allow", func(p *plan) { p.Addr = ownAddr }},
		{"does not allow", func(p *plan) { p.Addr = netip.MustParseAddr("10.0.0.201") }},
		{"does not allow", func(p *plan) { p.Addr = netip.MustParseAddr("10.0.0.202") }},
		{"invalid lease", func(p *plan) { p.Lease = time.Hour }},
		{"invalid lease", func(p *plan) { p.Lease = 0 }},
		{"does not listen on port 22", func(p *plan) { p.Groups[0].Ports = []uint16{80, 22} }},
		{"does not listen on port 80", func(p *plan) { p.Groups[0].Protocol = netif.UDP }},
		{"invalid group", func(p *plan) { p.Groups[0].Protocol = netif.QUIC + 1 }},
		{"is not a neighbor", func(p *plan) { p.Peers[0].Addr = netip.MustParseAddr("10.0.1.2") }},
		{"is not a neighbor", func(p *plan) { p.Peers[0].Addr = netip.MustParseAddr("::ffff:10.0.0.2") }},
		{"is not a neighbor", func(p *plan) { p.Peers[0].Addr = ownAddr }},
		{"not the address of one node", func(p *plan) { p.Peers[0].Addr = sharedAddr }},
		{"not the address of one node", func(p *plan) { p.Peers = append(p.Peers, p.Peers[0]) }},
		{"no Ethernet address", func(p *plan) { p.Peers[0].MAC = "ff:ff:ff:ff:ff:ff" }},
		{"not a peer", func(p *plan) { p.Groups[0].Servers[0] = netip.MustParseAddr("192.0.2.1") }},
		{"not a peer", func(p *plan) { p.Groups[0].Search[0] = ownAddr }},
	} {
		changed := validPlan()
		c.change(&changed)
		if err := check(changed); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v, want %q", changed, err, c.want)
		}
	}
}

func TestPromptsAreCheckedAgainstPlan(t *testing.T) {
	t.Parallel()
	a := &address{tableSpec: tableSpec{SteeringPlan: validPlan()}}
	for client, isValid := range map[string]bool{
		"192.0.2.1:1000": true, "224.0.0.1:1000": false, "255.255.255.255:1000": false, "127.0.0.1:1000": false, "[2001:db8::1]:1000": false,
	} {
		if err := a.checkFlows([]netif.Flow{{Client: netip.MustParseAddrPort(client), Port: 80}}, netif.TCP, 1); (err == nil) != isValid {
			t.Errorf("%s: %v", client, err)
		}
	}
	if a.checkFlows([]netif.Flow{{Client: netip.MustParseAddrPort("192.0.2.1:1000"), Port: 22}}, netif.TCP, 1) == nil {
		t.Error("a prompt from another program's port is allowed")
	}
}

func TestPromptRateIsLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var budget promptBudget
		if !budget.take(netif.MaxPromptsPerSec) || budget.take(1) {
			t.Error("the budget is not netif.MaxPromptsPerSec")
		}
		<-time.After(time.Second)
		if !budget.take(1) {
			t.Error("the budget is not renewed")
		}
	})
}

func TestOnlyConfiguredListenersAreMarked(t *testing.T) {
	t.Parallel()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	file, err := listener.File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var asked netip.AddrPort
	err = MarkListener(file, func(bound netip.AddrPort) bool {
		asked = bound
		return false
	})
	if !errors.Is(err, unix.EINVAL) || asked.String() != listener.Addr().String() {
		t.Errorf("got %v for %s", err, asked)
	}
}
