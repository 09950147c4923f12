package config

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// VirtualIP is a client-facing address that fails over to another node when its holder goes down.
type VirtualIP struct {
	Pos       Pos
	Prefix    netip.Prefix // the address, with the prefix length of the interface's network
	Interface string       // if empty, the interface that already has an address in that network
	Prefer    string       // node that holds the address whenever it can; empty for any
	Gateway   netip.Addr   // probed to detect that this node is isolated; if invalid, the interface's gateway
	Run       string       // absolute path of a hook to run on acquiring and releasing the address; optional
}

// Addr returns the address without the prefix length.
func (a *VirtualIP) Addr() netip.Addr { return a.Prefix.Addr() }

// IsVirtualIP reports whether a is a virtual IP. A node may listen on a virtual IP without holding it.
func (c *Cluster) IsVirtualIP(a netip.Addr) bool {
	return c != nil && slices.ContainsFunc(c.Addresses, func(v VirtualIP) bool { return v.Addr() == a.Unmap() })
}

// maxAddressBytes limits the encoded size of the addresses that a node advertises to other nodes. Each address takes
// one extra byte.
const maxAddressBytes = 255

// setVirtualIP parses "192.168.33.20/24 dev eth0 prefer=lb1 gateway=192.168.33.1 run=/usr/local/bin/moved".
func setVirtualIP(s *scope, d *Directive) error {
	v := VirtualIP{Pos: d.Pos}
	var err error
	if v.Prefix, err = netip.ParsePrefix(d.Args[0]); err != nil {
		var a netip.Addr
		if a, err = netip.ParseAddr(d.Args[0]); err == nil && a.Zone() == "" {
			v.Prefix = netip.PrefixFrom(a, a.BitLen())
		}
	}
	a := v.Addr()
	switch {
	case !v.Prefix.IsValid(), a.Is4In6():
		return d.Pos.Errorf(`invalid address "%s" of the "address" directive`, d.Args[0])
	case !a.IsGlobalUnicast():
		return d.Pos.Errorf(`"%s" of the "address" directive is no address that can move from node to node`, d.Args[0])
	case s.cluster.IsVirtualIP(a):
		return d.Pos.Errorf(`duplicate address "%s" of the "address" directive`, a)
	}
	rest := d.Args[1:]
	if len(rest) > 1 && rest[0] == "dev" && isInterfaceName(rest[1]) {
		v.Interface, rest = rest[1], rest[2:]
	}
	if v.Interface == "" && v.Prefix.IsSingleIP() {
		return d.Pos.Errorf(`"%s" of the "address" directive needs its network, as in "%s/24", or its interface, as in "dev eth0"`, a, a)
	}
	for _, p := range rest {
		if !v.parseParam(s, p) {
			return d.Pos.Errorf(`invalid parameter "%s"`, p)
		}
	}
	s.cluster.Addresses = append(s.cluster.Addresses, v)
	return nil
}

func (v *VirtualIP) parseParam(s *scope, p string) (ok bool) {
	name, value, _ := strings.Cut(p, "=")
	switch {
	case value == "":
		return false
	case name == "prefer" && v.Prefer == "":
		v.Prefer = value
		return isNodeName(value)
	case name == "gateway" && !v.Gateway.IsValid():
		var err error
		v.Gateway, err = netip.ParseAddr(value)
		return err == nil && v.Gateway.Is4() == v.Addr().Is4()
	case name == "run" && v.Run == "":
		v.Run = s.confPath(value)
		return true
	}
	return false
}

// isInterfaceName reports whether s is a valid Linux interface name.
func isInterfaceName(s string) bool {
	return s != "" && len(s) < 16 && s != "." && s != ".." && !strings.ContainsAny(s, "/: \t\n")
}

// ClusterDNS configures a DNS server that answers with the addresses of live nodes.
type ClusterDNS struct {
	Pos       Pos
	Listen    netip.AddrPort // UDP and TCP
	Zone      string         // lower case, with a trailing dot
	Addresses []netip.Addr   // where clients reach this node; defaults to the cluster's "listen" address
}

// ClientAddrs returns the addresses at which clients reach this node, given its cluster listen address. It returns nil
// if no DNS server is configured.
func (d *ClusterDNS) ClientAddrs(listen netip.Addr) []netip.Addr {
	switch {
	case d == nil:
		return nil
	case len(d.Addresses) == 0:
		return []netip.Addr{listen.WithZone("")}
	}
	return d.Addresses
}

// setDNS parses "0.0.0.0:53 zone=lb.example.com address=203.0.113.21".
func setDNS(s *scope, d *Directive) error {
	dns := &ClusterDNS{Pos: d.Pos}
	hp, errMsg := parseHostPort(d.Args[0], 53, false)
	addr, err := netip.ParseAddr(strings.Trim(hp.host, "[]"))
	if errMsg != "" || err != nil || hp.unix != "" {
		return d.Pos.Errorf(`invalid address "%s" of the "dns" directive`, d.Args[0])
	}
	dns.Listen = netip.AddrPortFrom(addr, hp.port)
	for _, p := range d.Args[1:] {
		name, value, _ := strings.Cut(p, "=")
		ok := false
		switch {
		case name == "zone" && dns.Zone == "":
			value = ascii.ToLower(strings.TrimSuffix(value, "."))
			dns.Zone, ok = value+".", isDomainName(value)
		case name == "address":
			a, err := netip.ParseAddr(value)
			dns.Addresses, ok = append(dns.Addresses, a), err == nil && a.Zone() == "" && !a.IsUnspecified() && !a.Is4In6()
		}
		if !ok {
			return d.Pos.Errorf(`invalid parameter "%s"`, p)
		}
	}
	if dns.Zone == "" {
		return d.Pos.Errorf(`no "zone" is given in the "dns" directive`)
	}
	s.cluster.DNS = dns
	return nil
}

// isDomainName reports whether s is a valid zone name without a trailing dot.
func isDomainName(s string) bool {
	if len(s) > 200 { // leave space for subdomains
		return false
	}
	for label := range strings.SplitSeq(s, ".") {
		if label == "" || len(label) > 63 || strings.ContainsFunc(label, func(c rune) bool {
			return (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '_'
		}) {
			return false
		}
	}
	return true
}

// checkAddresses returns an error if there are more addresses than a node can advertise.
func (c *Cluster) checkAddresses() error {
	size := 0
	count := func(a netip.Addr) { size += 1 + a.BitLen()/8 }
	for i := range c.Addresses {
		count(c.Addresses[i].Addr())
	}
	for _, a := range c.DNS.ClientAddrs(c.Listen.Addr()) {
		count(a)
	}
	if size > maxAddressBytes {
		return c.Pos.Errorf(`too many addresses in the "cluster" block: there is room for 51 of IPv4, or 15 of IPv6`)
	}
	return nil
}
