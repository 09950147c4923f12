package steerer

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/failover/netif"
)

// Limits is what the configuration allows a Steerer to touch.
type Limits struct {
	VirtualIPs []config.VirtualIP
	BGP        *config.BGP // may be nil
	// AllowsPort reports whether weir may listen on a port of an address.
	AllowsPort func(addr netip.AddrPort, isUDP bool) bool
}

// virtualIP returns the directive of an address that keeps its connections, or nil.
func (l *Limits) virtualIP(addr netip.Addr) *config.VirtualIP {
	i := slices.IndexFunc(l.VirtualIPs, func(v config.VirtualIP) bool { return v.Addr() == addr && v.KeepsConnections() })
	if i < 0 {
		return nil
	}
	return &l.VirtualIPs[i]
}

func (l *Limits) checkAddr(addr netip.Addr) error {
	if l.virtualIP(addr) == nil && !l.BGP.Distributes(addr) {
		return fmt.Errorf("the configuration does not allow passing on the packets of %s", addr)
	}
	return nil
}

// link is the interface on which the clients of an address arrive.
type link struct {
	netif.SteeringLink
	iface netif.Interface
	own   []netip.Addr
}

func (s *Steerer) findLink(addr netip.Addr) (l link, err error) {
	if err := s.limits.checkAddr(addr); err != nil {
		return l, err
	}
	if !s.kernel.CanChangeAddrs() || !s.kernel.CanProbe() {
		return l, errors.New("weir lacks CAP_NET_ADMIN or CAP_NET_RAW")
	}
	l.iface, err = s.findInterface(addr)
	if err != nil {
		return l, err
	}
	l.MAC = l.iface.MAC
	for _, p := range s.kernel.Networks(l.iface) {
		if p.Addr().Is4() == addr.Is4() && p.Addr().IsGlobalUnicast() && !p.IsSingleIP() {
			l.Networks = append(l.Networks, p.Masked())
			l.own = append(l.own, p.Addr())
		}
	}
	if len(l.own) == 0 {
		return l, fmt.Errorf("interface %q has no address of its own in a subnet of the same family", l.iface.Name)
	}
	l.Addr = l.own[max(0, slices.IndexFunc(l.Networks, func(p netip.Prefix) bool { return p.Contains(addr) }))]
	return l, nil
}

// findInterface returns the interface of a virtual IP, or that which leads to the first BGP neighbor of the address's family.
func (s *Steerer) findInterface(addr netip.Addr) (netif.Interface, error) {
	if v := s.limits.virtualIP(addr); v != nil {
		return s.kernel.FindInterface(v.Interface, v.Prefix)
	}
	for _, n := range s.limits.BGP.Neighbors {
		if n.Addr.Addr().Is4() != addr.Is4() {
			continue
		}
		routes, err := netlink.RouteGet(n.Addr.Addr().AsSlice())
		if err != nil || len(routes) == 0 {
			continue
		}
		if found, err := netlink.LinkByIndex(routes[0].LinkIndex); err == nil {
			return s.kernel.FindInterface(found.Attrs().Name, netip.PrefixFrom(addr, addr.BitLen()))
		}
	}
	return netif.Interface{}, errors.New("no interface leads to a BGP neighbor")
}

func (s *Steerer) checkPlan(plan *netif.SteeringPlan, l *link) error {
	switch {
	case plan.Lease < time.Second || plan.Lease > netif.MaxSteeringLease:
		return fmt.Errorf("invalid lease %v", plan.Lease)
	case (plan.OnLoopback || plan.IsHidden) && s.limits.virtualIP(plan.Addr) == nil:
		return fmt.Errorf("%s is not a virtual IP", plan.Addr)
	case len(plan.Peers) > netif.MaxSteeringPeers:
		return fmt.Errorf("more than %d nodes share %s", netif.MaxSteeringPeers+1, plan.Addr)
	case len(plan.Groups) > netif.MaxPortGroupsPerIP:
		return fmt.Errorf("the nodes have more than %d different combinations of ports", netif.MaxPortGroupsPerIP)
	case len(plan.QUICIDs) > netif.MaxQUICIDsPerNode:
		return errors.New("too many QUIC processes")
	}
	peers := map[netip.Addr]bool{}
	for _, p := range plan.Peers {
		if err := l.checkPeer(&p); err != nil {
			return err
		}
		if peers[p.Addr] || s.limits.checkAddr(p.Addr) == nil {
			return fmt.Errorf("%s is not the address of one node", p.Addr)
		}
		peers[p.Addr] = true
	}
	for _, g := range plan.Groups {
		if err := s.checkGroup(plan.Addr, &g); err != nil {
			return err
		}
		isUnknown := func(a netip.Addr) bool { return !peers[a] }
		isUnknownServer := func(a netip.Addr) bool { return !peers[a] && a != l.Addr }
		if slices.ContainsFunc(g.Search, isUnknown) || slices.ContainsFunc(g.Servers, isUnknownServer) {
			return errors.New("the plan names a node that is not a peer")
		}
	}
	return nil
}

func (l *link) checkPeer(p *netif.SteeringPeer) error {
	isInSubnet := slices.ContainsFunc(l.Networks, func(n netip.Prefix) bool { return n.Contains(p.Addr) })
	if !isInSubnet || slices.Contains(l.own, p.Addr) {
		return fmt.Errorf("%s is not a neighbor on interface %q", p.Addr, l.iface.Name)
	}
	mac, err := net.ParseMAC(p.MAC)
	const ethernetLen, groupBit = 6, 1
	if err != nil || len(mac) != ethernetLen || mac[0]&groupBit != 0 {
		return fmt.Errorf("%s has no Ethernet address", p.Addr)
	}
	if len(p.QUICIDs) > netif.MaxQUICIDsPerNode {
		return errors.New("too many QUIC processes")
	}
	return nil
}

func (s *Steerer) checkGroup(addr netip.Addr, g *netif.PortGroup) error {
	if g.Protocol > netif.QUIC || len(g.Ports) == 0 || max(len(g.Servers), len(g.Search)) > netif.MaxSteeringPeers+1 {
		return errors.New("invalid group of ports")
	}
	for _, port := range g.Ports {
		if !s.limits.AllowsPort(netip.AddrPortFrom(addr, port), g.Protocol != netif.TCP) {
			return fmt.Errorf("the configuration does not listen on port %d of %s", port, addr)
		}
	}
	return nil
}

// checkFlows returns an error unless all flows lead from a unicast address to a port of the plan.
func (a *address) checkFlows(flows []netif.Flow, protocol netif.Protocol, limit int) error {
	if len(flows) > limit {
		return fmt.Errorf("more than %d connections", limit)
	}
	ports := portsOf(&a.SteeringPlan, protocol)
	for _, f := range flows {
		if !ports[f.Port] || !f.IsValidFor(a.Addr) {
			return fmt.Errorf("invalid connection from %s to port %d", f.Client, f.Port)
		}
	}
	return nil
}

func portsOf(plan *netif.SteeringPlan, protocols ...netif.Protocol) map[uint16]bool {
	ports := map[uint16]bool{}
	for _, g := range plan.Groups {
		if !slices.Contains(protocols, g.Protocol) {
			continue
		}
		for _, port := range g.Ports {
			ports[port] = true
		}
	}
	return ports
}
