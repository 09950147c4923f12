package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
)

// joinLookupTimeout bounds the DNS lookups of ListenAddr.
const joinLookupTimeout = 5 * time.Second

// LeasedAddrsFunc returns the addresses that weir has added to a host. They move between nodes, so none can be a node's own.
type LeasedAddrsFunc func(host.Host) []netip.Addr

// ListenAddr returns the address at which other nodes reach this one: that of the listen directive, or else one of
// the host's addresses, chosen by selectListenAddr.
func ListenAddr(h host.Host, conf *config.Cluster, leasedAddrs LeasedAddrsFunc) (netip.AddrPort, error) {
	if conf.Listen.IsValid() {
		return conf.Listen, nil
	}
	local, err := interfaceAddrs(h, leasedAddrs(h))
	if err != nil {
		return netip.AddrPort{}, conf.Pos.Errorf(`cannot list this host's addresses: %v; define "listen" in the "cluster" block`, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), joinLookupTimeout)
	defer cancel()
	seeds, _ := resolveJoinAddrs(ctx, h.Resolver(), conf) // ignore failed lookups here; discoverNodes retries and logs them
	return selectListenAddr(conf, local, seeds, func(to netip.Addr) netip.Addr { return sourceAddrForRoute(h, to) })
}

// selectListenAddr chooses the cluster listen address among the host's addresses that the allow directive permits,
// except virtual IPs. seeds are the `join` targets. In order of preference, it returns an address that is itself a
// seed, the source address of the route to a seed, one in a seed's network, the source address of the default route, or
// the only candidate.
func selectListenAddr(conf *config.Cluster, local []netip.Prefix, seeds []netip.AddrPort, source func(to netip.Addr) netip.Addr) (netip.AddrPort, error) {
	var usable []netip.Addr
	for _, p := range local {
		// Skip loopback addresses even if they are `join` targets: Debian resolves the host's own name to 127.0.1.1.
		if a := p.Addr(); a.IsGlobalUnicast() && !conf.IsVirtualIP(a) && conf.Allows(a) {
			usable = append(usable, a)
		}
	}
	if i := slices.IndexFunc(seeds, func(s netip.AddrPort) bool { return slices.Contains(usable, s.Addr()) }); i >= 0 {
		return seeds[i], nil
	}
	var preferred []netip.Addr
	for _, s := range seeds {
		preferred = append(preferred, source(s.Addr()))
		for _, p := range local {
			if p.Contains(s.Addr()) {
				preferred = append(preferred, p.Addr())
			}
		}
	}
	// Find the source address of the default route: no other route leads to these addresses, which are reserved for
	// documentation.
	preferred = append(preferred, source(netip.MustParseAddr("198.51.100.1")), source(netip.MustParseAddr("2001:db8::1")))
	if len(usable) == 1 {
		preferred = usable
	}
	if i := slices.IndexFunc(preferred, func(a netip.Addr) bool { return slices.Contains(usable, a) }); i >= 0 {
		return netip.AddrPortFrom(preferred[i], config.DefaultClusterPort), nil
	}
	problem := `this host has no address that other nodes can reach and "allow" permits`
	if len(usable) > 0 {
		problem = fmt.Sprintf("cannot choose among this host's addresses %v", usable)
	}
	return netip.AddrPort{}, conf.Pos.Errorf(`%s; define "listen" in the "cluster" block`, problem)
}

// interfaceAddrs returns the addresses of the host's network interfaces, except those that weir has added.
func interfaceAddrs(h host.Host, leased []netip.Addr) (list []netip.Prefix, err error) {
	addrs, err := h.InterfaceAddrs()
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && !slices.Contains(leased, p.Addr()) {
			list = append(list, p)
		}
	}
	return list, err
}

// sourceAddrForRoute returns the source address of the route to an address, or the zero Addr if there is no route.
// Connecting a UDP socket sends no packet.
func sourceAddrForRoute(h host.Host, to netip.Addr) netip.Addr {
	c, err := h.Dial(context.Background(), "udp", netip.AddrPortFrom(to, config.DefaultClusterPort).String())
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}
