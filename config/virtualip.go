package config

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// VirtualIP is a client-facing address that fails over to another node when its holder goes down.
type VirtualIP struct {
	Pos       Pos
	Prefix    netip.Prefix // the address, with the prefix length of the interface's network
	Interface string       // network interface for the virtual IP; if empty, the one already in its subnet
	Prefer    string       // name of the node that holds the virtual IP whenever it can; empty for any
	Gateway   netip.Addr   // probed to detect that this node is isolated; if unset, the interface's gateway
	Run       string       // absolute path of a program to run when this node acquires or releases the virtual IP; optional
	Cloud     bool         // "mode=cloud": Run moves the address through a provider's API, and ARP is not used
	ARPRate   int          // the interface sends fewer ARP packets than this per second; 0 if not set

	Distribute        bool // all ready nodes serve the address
	ClosesConnections bool // "keep_connections=off": a move closes the connections
}

// KeepsConnections reports whether other nodes may pass on the packets of the address.
func (a *VirtualIP) KeepsConnections() bool { return !a.Cloud && !a.ClosesConnections }

// The range of "arp_rate=". Below it, a takeover does not fit beside the probes of the gateway.
const (
	minARPRate = 15
	maxARPRate = 10_000
)

// Addr returns the address without the prefix length.
func (a *VirtualIP) Addr() netip.Addr { return a.Prefix.Addr() }

// IsVirtualIP reports whether a is a virtual IP. A node may listen on a virtual IP without holding it.
func (c *Cluster) IsVirtualIP(a netip.Addr) bool {
	return c != nil && slices.ContainsFunc(c.Addresses, func(v VirtualIP) bool { return v.Addr() == a.Unmap() })
}

// IsExclusiveIP reports whether a is a virtual IP that only its holder has on an interface.
func (c *Cluster) IsExclusiveIP(a netip.Addr) bool {
	return c != nil && slices.ContainsFunc(c.Addresses, func(v VirtualIP) bool { return v.Addr() == a.Unmap() && !v.Cloud })
}

// LoopbackAddrs returns the addresses that the network routes to a node, and that each node therefore has on its loopback
// interface: the virtual IPs with "mode=cloud", and those that BGP announces.
func (c *Config) LoopbackAddrs() (list []netip.Addr) {
	if c.Cluster != nil {
		for _, v := range c.Cluster.Addresses {
			if v.Cloud {
				list = append(list, v.Addr())
			}
		}
	}
	if c.BGP != nil {
		list = append(list, c.BGP.Addresses...)
	}
	return list
}

// maxAdvertisedAddrBytes limits the encoded size of the addresses that a node advertises to other nodes. An IPv4
// address takes 5 bytes and an IPv6 address 17.
const maxAdvertisedAddrBytes = 255

// setVirtualIP parses "192.168.33.20/24 dev eth0 prefer=lb1 gateway=192.168.33.1 run=/usr/local/bin/moved".
func setVirtualIP(s *blockScope, d *Directive) error {
	v := VirtualIP{Pos: d.Pos}
	var err error
	v.Prefix, err = netip.ParsePrefix(d.Args[0])
	if err != nil {
		var a netip.Addr
		a, err = netip.ParseAddr(d.Args[0])
		if err == nil && a.Zone() == "" {
			v.Prefix = netip.PrefixFrom(a, a.BitLen())
		}
	}
	a := v.Addr()
	switch {
	case !v.Prefix.IsValid(), a.Is4In6():
		return d.Pos.Errorf(`invalid address "%s" in the "address" directive`, d.Args[0])
	case !a.IsGlobalUnicast():
		return d.Pos.Errorf(`"%s" cannot be a virtual IP: "address" requires a unicast address that is not loopback or link-local`, d.Args[0])
	case s.cluster.IsVirtualIP(a):
		return d.Pos.Errorf(`duplicate address "%s" in the "address" directive`, a)
	}
	rest := d.Args[1:]
	if len(rest) > 1 && rest[0] == "dev" && isInterfaceName(rest[1]) {
		v.Interface = rest[1]
		rest = rest[2:]
	}
	for _, p := range rest {
		if !v.parseParam(s, p) {
			return invalidParam(d, p)
		}
	}
	if err := v.checkMode(); err != nil {
		return err
	}
	s.cluster.Addresses = append(s.cluster.Addresses, v)
	return nil
}

// checkMode returns an error if the parameters do not suit the way in which the address moves.
func (v *VirtualIP) checkMode() error {
	a := v.Addr()
	hasNetwork := v.Interface != "" || !v.Prefix.IsSingleIP()
	switch {
	case !v.Cloud && !hasNetwork:
		return v.Pos.Errorf(`virtual IP "%s" requires a prefix length, as in "%s/24", or an interface, as in "dev eth0"`, a, a)
	case v.Cloud && (hasNetwork || v.Gateway.IsValid()):
		return v.Pos.Errorf(`"mode=cloud" does not allow a prefix length, "dev" or "gateway=": virtual IP "%s" is on the loopback interface`, a)
	case v.ARPRate != 0 && (v.Cloud || a.Is6()):
		return v.Pos.Errorf(`"arp_rate=" has no effect on virtual IP "%s", which does not move by ARP`, a)
	case v.Cloud && (v.Distribute || v.ClosesConnections):
		return v.Pos.Errorf(`"mode=cloud" does not allow "distribute" or "keep_connections=off": the provider routes virtual IP "%s"`, a)
	case v.Distribute && v.ClosesConnections:
		return v.Pos.Errorf(`"distribute" does not allow "keep_connections=off" for virtual IP "%s"`, a)
	}
	return nil
}

func (v *VirtualIP) parseParam(s *blockScope, p string) (ok bool) {
	name, value, _ := strings.Cut(p, "=")
	switch {
	case p == "distribute" && !v.Distribute:
		v.Distribute = true
		return true
	case value == "":
		return false
	case name == "keep_connections" && !v.ClosesConnections:
		v.ClosesConnections = value == "off"
		return v.ClosesConnections || value == "on"
	case name == "prefer" && v.Prefer == "":
		v.Prefer = value
		return isNodeName(value)
	case name == "gateway" && !v.Gateway.IsValid():
		var err error
		v.Gateway, err = netip.ParseAddr(value)
		return err == nil && v.Gateway.Is4() == v.Addr().Is4()
	case name == "run" && v.Run == "":
		v.Run = s.fileFromConfDir(v.Pos, value, FileProgram)
		return true
	case name == "arp_rate" && v.ARPRate == 0:
		var err error
		v.ARPRate, err = strconv.Atoi(value)
		return err == nil && v.ARPRate >= minARPRate && v.ARPRate <= maxARPRate
	case name == "mode" && !v.Cloud:
		v.Cloud = value == "cloud"
		return v.Cloud || value == "arp"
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
	Listen    netip.AddrPort // address on which the DNS server listens, over UDP and TCP
	Zone      string         // DNS zone to serve, in lower case with a trailing dot
	Addresses []netip.Addr   // this node's addresses in DNS answers; defaults to the cluster's "listen" address
}

// ClientFacingAddrs returns the addresses at which clients reach this node, given its cluster listen address. It returns nil
// if no DNS server is configured.
func (d *ClusterDNS) ClientFacingAddrs(listen netip.Addr) []netip.Addr {
	switch {
	case d == nil:
		return nil
	case len(d.Addresses) == 0:
		return []netip.Addr{listen.WithZone("")}
	}
	return d.Addresses
}

// setClusterDNS parses the arguments of the cluster's DNS server directive, such as "0.0.0.0:53 zone=lb.example.com
// address=203.0.113.21".
func setClusterDNS(s *blockScope, d *Directive) error {
	dns := &ClusterDNS{Pos: d.Pos}
	hp, errMsg := parseHostPort(d.Args[0], 53, false)
	addr, err := netip.ParseAddr(strings.Trim(hp.host, "[]"))
	if errMsg != "" || err != nil || hp.unixPath != "" {
		return d.Pos.Errorf(`invalid address "%s" in the "dns" directive`, d.Args[0])
	}
	dns.Listen = netip.AddrPortFrom(addr, hp.port)
	for _, p := range d.Args[1:] {
		name, value, _ := strings.Cut(p, "=")
		ok := false
		switch {
		case name == "zone" && dns.Zone == "":
			value = ascii.ToLower(strings.TrimSuffix(value, "."))
			dns.Zone = value + "."
			ok = isDomainName(value) && len(value) <= maxZoneNameLen
		case name == "address":
			a, err := netip.ParseAddr(value)
			dns.Addresses = append(dns.Addresses, a)
			ok = err == nil && a.Zone() == "" && !a.IsUnspecified() && !a.Is4In6()
		}
		if !ok {
			return invalidParam(d, p)
		}
	}
	if dns.Zone == "" {
		return d.Pos.Errorf(`"dns" must have "zone" parameter`)
	}
	s.cluster.DNS = dns
	return nil
}

const (
	maxDomainNameLen = 253
	maxZoneNameLen   = 200 // leaves space for subdomains
)

// isDomainName reports whether s is a valid lower-case DNS name without a trailing dot.
func isDomainName(s string) bool {
	if len(s) > maxDomainNameLen {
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

// checkAdvertisedAddrSize returns an error if the addresses that this node advertises to other nodes exceed
// maxAdvertisedAddrBytes when encoded.
func (c *Cluster) checkAdvertisedAddrSize() error {
	size := 0
	count := func(a netip.Addr) { size += 1 + a.BitLen()/8 }
	for i := range c.Addresses {
		count(c.Addresses[i].Addr())
	}
	// Without a cluster listen address, assume IPv6, the larger encoding.
	for _, a := range c.DNS.ClientFacingAddrs(cmp.Or(c.Listen.Addr(), netip.IPv6Unspecified())) {
		count(a)
	}
	if size > maxAdvertisedAddrBytes {
		return c.Pos.Errorf(`too many addresses in the "cluster" block: the limit is 51 IPv4 or 15 IPv6 addresses`)
	}
	return nil
}
