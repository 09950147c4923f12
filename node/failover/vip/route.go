package vip

import (
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	// maxNextHops limits how many next hops of a route are probed.
	maxNextHops = 4
	// routeDumpInterval is the minimum time before a lookup that reads all routes is repeated. A router can have a million, so the
	// interval is also at least routeDumpPause times the duration of the lookup.
	routeDumpInterval = 2 * time.Second
	routeDumpPause    = 100
)

// routeFinder finds the routes that replies from virtual IPs take.
type routeFinder struct {
	kernel netif.Kernel
	dumps  map[routeDumpKey]routeDump
}

// routeDumpKey has either the virtual IP of netif.Kernel.RuleRoute, or the arguments of netif.Kernel.Gateways.
type routeDumpKey struct {
	vip     netip.Addr
	ifIndex int
	ipv6    bool
}

type routeDump struct {
	hops    []netif.NextHop
	expires time.Time
}

func newRouteFinder(kernel netif.Kernel) *routeFinder {
	return &routeFinder{kernel: kernel, dumps: map[routeDumpKey]routeDump{}}
}

// find returns the gateways to probe for virtual IP v, and whether its default route leaves through l. With "mode=cloud", l is zero
// and any interface will do. isPresent says whether the machine has the address.
func (f *routeFinder) find(v *config.VirtualIP, l netif.Interface, isPresent bool) (hops []netif.NextHop, state routeState) {
	route, err := f.replyRoute(v, l, isPresent)
	for _, hop := range route {
		if v.Cloud || hop.Interface.Index == l.Index {
			hops = append(hops, hop)
		}
	}
	switch {
	case len(hops) > 0:
		state = routePresent
		l = hops[0].Interface
	case err == nil:
		state = routeMissing
	}
	if v.Gateway.IsValid() {
		return []netif.NextHop{{Interface: l, Gateway: v.Gateway}}, state
	}
	hops = slices.DeleteFunc(hops, func(hop netif.NextHop) bool { return !hop.Gateway.IsValid() })
	if len(hops) == 0 && l.Index != 0 {
		ipv6 := v.Addr().Is6()
		hops = f.dump(routeDumpKey{ifIndex: l.Index, ipv6: ipv6}, func() []netif.NextHop { return f.kernel.Gateways(l, ipv6) })
	}
	return hops[:min(len(hops), maxNextHops)], state
}

// replyRoute returns the default route for packets from v. For an IPv4 address that the machine lacks, the kernel cannot be asked.
func (f *routeFinder) replyRoute(v *config.VirtualIP, l netif.Interface, isPresent bool) ([]netif.NextHop, error) {
	if isPresent || v.Addr().Is6() {
		return f.kernel.DefaultRoute(v.Addr())
	}
	own := netip.IPv4Unspecified()
	if !v.Cloud {
		own = ownAddress(f.kernel.Networks(l), v.Addr())
	}
	if hops := f.dump(routeDumpKey{vip: v.Addr()}, func() []netif.NextHop { return f.kernel.RuleRoute(v.Addr(), own) }); len(hops) > 0 {
		return hops, nil
	}
	return f.kernel.DefaultRoute(own)
}

// ownAddress returns the machine's address in the network of an IPv4 virtual IP, or else 0.0.0.0.
func ownAddress(networks []netip.Prefix, vip netip.Addr) netip.Addr {
	for _, network := range networks {
		if network.Contains(vip) && !network.IsSingleIP() {
			return network.Addr()
		}
	}
	return netip.IPv4Unspecified()
}

// dump returns a recent result of read.
func (f *routeFinder) dump(key routeDumpKey, read func() []netif.NextHop) []netif.NextHop {
	if start := time.Now(); !start.Before(f.dumps[key].expires) {
		hops := read()
		f.dumps[key] = routeDump{hops: hops, expires: start.Add(max(routeDumpInterval, routeDumpPause*time.Since(start)))}
	}
	return f.dumps[key].hops
}
