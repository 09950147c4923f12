package config

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config/ascii"
)

// VirtualAddress is an address for clients that moves to another node when the one that holds it goes.
type VirtualAddress struct {
	Pos       Pos
	Prefix    netip.Prefix // the address, with the length of the network that the interface is in
	Interface string       // "": the one that has an address of its own in that network
	Prefer    string       // the node that holds it whenever it can; "": any
	Gateway   netip.Addr   // who is asked whether this node is cut off; not valid: the interface's own gateway
	Run       string       // absolute path of a program that is told of taking it and giving it up; "": none
}

// Addr is the address itself.
func (a *VirtualAddress) Addr() netip.Addr { return a.Prefix.Addr() }

// Floats reports whether an address is one of the virtual ones, which a node may listen on without having it.
func (c *Cluster) Floats(a netip.Addr) bool {
	return c != nil && slices.ContainsFunc(c.Addresses, func(v VirtualAddress) bool { return v.Addr() == a.Unmap() })
}

// maxAddressBytes bounds what a node tells the others of addresses, with a byte more for each.
const maxAddressBytes = 255

// setAddress reads "192.168.33.20/24 dev eth0 prefer=lb1 gateway=192.168.33.1 run=/usr/local/bin/moved".
func setAddress(s *scope, d *Directive) error {
	v := VirtualAddress{Pos: d.Pos}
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
	case s.cluster.Floats(a):
		return d.Pos.Errorf(`duplicate address "%s" of the "address" directive`, a)
	}
	rest := d.Args[1:]
	if len(rest) > 1 && rest[0] == "dev" && isInterface(rest[1]) {
		v.Interface, rest = rest[1], rest[2:]
	}
	if v.Interface == "" && v.Prefix.IsSingleIP() {
		return d.Pos.Errorf(`"%s" of the "address" directive needs its network, as in "%s/24", or its interface, as in "dev eth0"`, a, a)
	}
	for _, p := range rest {
		if !v.parameter(s, p) {
			return d.Pos.Errorf(`invalid parameter "%s"`, p)
		}
	}
	s.cluster.Addresses = append(s.cluster.Addresses, v)
	return nil
}

func (v *VirtualAddress) parameter(s *scope, p string) (ok bool) {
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

// isInterface tells whether Linux takes s for the name of an interface.
func isInterface(s string) bool {
	return s != "" && len(s) < 16 && s != "." && s != ".." && !strings.ContainsAny(s, "/: \t\n")
}

// ClusterDNS is a name server that answers with the addresses of living nodes.
type ClusterDNS struct {
	Pos       Pos
	Listen    netip.AddrPort // UDP and TCP
	Zone      string         // with a dot at its end, in lower case
	Addresses []netip.Addr   // at which clients reach this node; empty: that of "listen"
}

// Clients gives the addresses at which clients reach this node, whose own among nodes is listen; none without a name server.
func (d *ClusterDNS) Clients(listen netip.Addr) []netip.Addr {
	switch {
	case d == nil:
		return nil
	case len(d.Addresses) == 0:
		return []netip.Addr{listen.WithZone("")}
	}
	return d.Addresses
}

// setDNS reads "0.0.0.0:53 zone=lb.example.com address=203.0.113.21".
func setDNS(s *scope, d *Directive) error {
	dns := &ClusterDNS{Pos: d.Pos}
	hp, bad := parseHostPort(d.Args[0], 53, false)
	addr, err := netip.ParseAddr(strings.Trim(hp.host, "[]"))
	if bad != "" || err != nil || hp.unix != "" {
		return d.Pos.Errorf(`invalid address "%s" of the "dns" directive`, d.Args[0])
	}
	dns.Listen = netip.AddrPortFrom(addr, hp.port)
	for _, p := range d.Args[1:] {
		name, value, _ := strings.Cut(p, "=")
		ok := false
		switch {
		case name == "zone" && dns.Zone == "":
			value = ascii.ToLower(strings.TrimSuffix(value, "."))
			dns.Zone, ok = value+".", isDomain(value)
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

// isDomain tells whether s can be the name of a zone, without a dot at its end.
func isDomain(s string) bool {
	if len(s) > 200 { // names below it have to fit, too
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

// checkAddresses refuses more addresses than nodes can tell each other of.
func (c *Cluster) checkAddresses() error {
	size := 0
	count := func(a netip.Addr) { size += 1 + a.BitLen()/8 }
	for i := range c.Addresses {
		count(c.Addresses[i].Addr())
	}
	for _, a := range c.DNS.Clients(c.Listen.Addr()) {
		count(a)
	}
	if size > maxAddressBytes {
		return c.Pos.Errorf(`too many addresses in the "cluster" block: there is room for 51 of IPv4, or 15 of IPv6`)
	}
	return nil
}
