package vip

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
)

// These addresses stand for clients on the Internet in route lookups. Nothing is sent to them. Documentation ranges and well-known
// resolvers would not do, because machines have special routes for them.
var (
	anyClient4 = netip.MustParseAddr("23.45.67.89")
	anyClient6 = netip.MustParseAddr("2a02:26f0:4567::89")
)

// noRouteErrors are the results of a lookup that finds no route, or one of the types unreachable, prohibit and blackhole.
var noRouteErrors = []error{unix.ENETUNREACH, unix.EHOSTUNREACH, unix.EACCES, unix.EINVAL}

func (linuxKernel) DefaultRoute(source netip.Addr) ([]netif.NextHop, error) {
	if source.Is6() {
		return lookUpRoute(source, anyClient6)
	}
	return lookUpRoute(source, anyClient4)
}

// lookUpRoute is like "ip route get fibmatch".
func lookUpRoute(source, destination netip.Addr) ([]netif.NextHop, error) {
	options := &netlink.RouteGetOptions{FIBMatch: true}
	if !source.IsUnspecified() {
		options.SrcAddr = source.AsSlice()
	}
	routes, err := netlink.RouteGetWithOptions(destination.AsSlice(), options)
	if slices.ContainsFunc(noRouteErrors, func(target error) bool { return errors.Is(err, target) }) {
		return nil, nil
	}
	if err != nil || len(routes) == 0 {
		return nil, err
	}
	return nextHopsOf(&routes[0])
}

// nextHopsOf returns the live next hops of a route.
func nextHopsOf(route *netlink.Route) (hops []netif.NextHop, err error) {
	if route.Type != unix.RTN_UNICAST {
		return nil, nil
	}
	for _, path := range pathsOf(route) {
		if path.Flags&unix.RTNH_F_DEAD != 0 {
			continue
		}
		link, err := netlink.LinkByIndex(path.LinkIndex)
		if err != nil {
			return nil, err
		}
		hops = append(hops, netif.NextHop{Interface: interfaceOf(link.Attrs()), Gateway: gatewayOfPath(path)})
	}
	// IPv6 lists the hop first that it has chosen for the destination.
	slices.SortStableFunc(hops, func(a, b netif.NextHop) int { return a.Gateway.Compare(b.Gateway) })
	return hops, nil
}

func pathsOf(route *netlink.Route) []*netlink.NexthopInfo {
	if len(route.MultiPath) > 0 {
		return route.MultiPath
	}
	return []*netlink.NexthopInfo{{LinkIndex: route.LinkIndex, Gw: route.Gw, Via: route.Via, Flags: route.Flags}}
}

// gatewayOfPath returns the gateway, which may be of another address family than the route, or the zero Addr.
func gatewayOfPath(path *netlink.NexthopInfo) netip.Addr {
	if via, ok := path.Via.(*netlink.Via); ok {
		return addrFromIP(via.Addr)
	}
	return addrFromIP(path.Gw)
}

func addrFromIP(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

func isDefaultRoute(route *netlink.Route) bool {
	prefix, _ := prefixFromIPNet(route.Dst)
	return prefix.Bits() <= 0
}

// bestRoute returns the matching default route of a table that has the lowest metric, or else the first matching route, or nil.
func bestRoute(ipv6 bool, table int, matches func(*netlink.Route) bool) (best *netlink.Route) {
	visit := func(route netlink.Route) bool {
		isBetter := best == nil || (isDefaultRoute(&route) && (!isDefaultRoute(best) || route.Priority < best.Priority))
		if isBetter && matches(&route) {
			best = &route
		}
		return true
	}
	// After an error, the routes that were read will do until the next lookup.
	_ = netlink.RouteListFilteredIter(netlinkFamily(ipv6), &netlink.Route{Table: table}, netlink.RT_FILTER_TABLE, visit)
	return best
}

func (linuxKernel) Gateways(l netif.Interface, ipv6 bool) []netif.NextHop {
	route := bestRoute(ipv6, unix.RT_TABLE_MAIN, func(route *netlink.Route) bool {
		return slices.ContainsFunc(pathsOf(route), func(path *netlink.NexthopInfo) bool {
			return path.LinkIndex == l.Index && gatewayOfPath(path).IsValid()
		})
	})
	if route == nil {
		return nil
	}
	hops, _ := nextHopsOf(route) // it fails if an interface has just been removed
	return slices.DeleteFunc(hops, func(hop netif.NextHop) bool { return hop.Interface.Index != l.Index || !hop.Gateway.IsValid() })
}

func (linuxKernel) RuleRoute(vip, own netip.Addr) []netif.NextHop {
	rules, _ := netlink.RuleList(netlinkFamily(vip.Is6())) // a kernel without policy routing has none
	if !slices.ContainsFunc(rules, func(rule netlink.Rule) bool { return selectsSource(&rule, vip) != selectsSource(&rule, own) }) {
		return nil
	}
	for i := range rules {
		if !selectsSource(&rules[i], vip) {
			continue
		}
		if route := bestRoute(vip.Is6(), rules[i].Table, isDefaultRoute); route != nil {
			hops, _ := nextHopsOf(route) // it fails if an interface has just been removed
			return hops
		}
	}
	return nil
}

// selectsSource reports whether a rule looks up a table for all local packets from an address, and names their source.
func selectsSource(rule *netlink.Rule, source netip.Addr) bool {
	isLocal := rule.IifName == "" || rule.IifName == loopbackInterface
	selectsPackets := rule.Dst != nil || rule.Mark != 0 || rule.OifName != ""
	if !isLocal || selectsPackets || rule.Invert {
		return false
	}
	prefix, _ := prefixFromIPNet(rule.Src)
	return rule.Table != unix.RT_TABLE_UNSPEC && prefix.Contains(source)
}

// clockTick is the unit of the times in a neighbor entry (USER_HZ).
const clockTick = 10 * time.Millisecond

func (linuxKernel) NeighborConfirmedAt(l netif.Interface, neighbor netip.Addr) time.Time {
	now := time.Now()                                                       // before the call, so that a delay cannot make the result too recent
	entries, _ := netlink.NeighList(l.Index, netlinkFamily(neighbor.Is6())) // an error leaves no proof
	for _, entry := range entries {
		if addrFromIP(entry.IP) == neighbor && entry.State&(unix.NUD_INCOMPLETE|unix.NUD_FAILED) == 0 {
			return now.Add(-time.Duration(entry.Confirmed) * clockTick)
		}
	}
	return time.Time{}
}

// maxSampledClients limits the route lookups of HasRoutedClients.
const maxSampledClients = 32

func (linuxKernel) HasRoutedClients(vip netip.Addr) bool {
	sockets, _ := netlink.SocketDiagTCP(unix.AF_INET6) // they may have IPv4 clients; an error leaves no proof
	if vip.Is4() {
		more, _ := netlink.SocketDiagTCP(unix.AF_INET)
		sockets = append(sockets, more...)
	}
	sampled := map[netip.Addr]bool{}
	majority := 0
	for _, socket := range sockets {
		client := addrFromIP(socket.ID.Destination)
		isClient := addrFromIP(socket.ID.Source) == vip && !client.IsUnspecified()
		if !isClient || sampled[client] || len(sampled) == maxSampledClients {
			continue
		}
		sampled[client] = true
		switch hops, _ := lookUpRoute(vip, client); {
		case len(hops) == 0 && client != vip:
			majority--
		case len(hops) > 0 && hops[0].Gateway.IsValid():
			majority++
		}
	}
	return majority > 0
}
