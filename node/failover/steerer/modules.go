package steerer

import (
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/nft"
)

// LoadModules makes the kernel load the modules that the rules need, which can take longer than a move may. It returns at once, and
// changes nothing else. The first Apply reports what is missing.
func (s *Steerer) LoadModules() { inBackground("kernel modules", s.loadModules) }

func (s *Steerer) loadModules() {
	var conn nft.Conn
	defer conn.Close()
	eachTranslation(func(_, _ tuple) {})
	for _, addr := range s.limits.onePerFamily() {
		peer := addr.Next()
		spec := tableSpec{numbers: map[netip.Addr]uint16{peer: firstPeerNumber}}
		spec.SteeringPlan = netif.SteeringPlan{Addr: addr, Lease: time.Second, Peers: []netif.SteeringPeer{{Addr: peer}}}
		spec.link.Addr = addr
		spec.Groups = []netif.PortGroup{{Ports: []uint16{discardPort}, Servers: []netip.Addr{addr, peer}, Search: []netip.Addr{peer}}}
		b := nft.Table{Family: familyOf(addr).number, Name: "weir_check", Conn: &conn}.Update()
		spec.addTables(b, nft.Table{Family: unix.NFPROTO_NETDEV, Name: "weir_check", Conn: &conn}.Update())
		if b.Check() != nil {
			s.lacksModules.Store(true)
		}
		_, _ = findSockets(addr, nil, 1<<unix.BPF_TCP_LISTEN)
	}
	if s.limits.distributes() {
		s.allowsShortcut.Store(conn.AllowsAbsentInterface())
	}
}

func (l *Limits) distributes() bool {
	hasParameter := slices.ContainsFunc(l.VirtualIPs, func(v config.VirtualIP) bool { return v.Distribute })
	return hasParameter || (l.BGP != nil && len(l.BGP.Distributed) > 0)
}

// onePerFamily returns an IPv4 and an IPv6 address, as far as the limits allow any.
func (l *Limits) onePerFamily() map[bool]netip.Addr {
	byIs4 := map[bool]netip.Addr{}
	for _, v := range l.VirtualIPs {
		if v.KeepsConnections() {
			byIs4[v.Addr().Is4()] = v.Addr()
		}
	}
	if l.BGP != nil {
		for _, addr := range l.BGP.Distributed {
			byIs4[addr.Is4()] = addr
		}
	}
	return byIs4
}
