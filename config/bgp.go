package config

import (
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// BGP is the bgp block, with which a node announces addresses to its routers.
type BGP struct {
	Pos              Pos
	LocalAS          uint32
	RouterID         netip.Addr // if unset, each session derives it from its local address
	HoldTime         time.Duration
	Addresses        []netip.Addr
	Distributed      []netip.Addr // those of Addresses that have "distribute"
	Communities      []uint32     // RFC 1997
	LargeCommunities [][3]uint32  // RFC 8092
	Neighbors        []BGPNeighbor
}

// BGPNeighbor is a router. It gets the addresses of its own address family.
type BGPNeighbor struct {
	Pos          Pos
	Addr         netip.AddrPort
	AS           uint32
	Source       netip.Addr // the local address, which is also the next hop; if unset, the kernel chooses it
	TTL          uint8
	PasswordFile string // absolute path of the TCP MD5 key; optional
}

const (
	defaultBGPPort     = 179
	defaultBGPHoldTime = 9 * time.Second
	minBGPHoldTime     = 3 * time.Second // RFC 4271, 4.2
	maxBGPHoldTime     = math.MaxUint16 * time.Second
	asTrans            = 23456 // stands for a four-byte AS number; RFC 6793

	// With these limits, all addresses and communities fit in one UPDATE message.
	maxBGPAddresses   = 128
	maxBGPCommunities = 64
)

// Name returns the neighbor's address, with the port unless that is the default.
func (n *BGPNeighbor) Name() string {
	if n.Addr.Port() == defaultBGPPort {
		return n.Addr.Addr().String()
	}
	return n.Addr.String()
}

// Accepts reports whether an address is announced to the neighbor.
func (n *BGPNeighbor) Accepts(a netip.Addr) bool { return a.Is4() == n.Addr.Addr().Is4() }

// Announces reports whether a is one of the block's addresses. b may be nil.
func (b *BGP) Announces(a netip.Addr) bool {
	return b != nil && slices.Contains(b.Addresses, a.Unmap())
}

// Distributes reports whether b, which may be nil, announces a with "distribute".
func (b *BGP) Distributes(a netip.Addr) bool {
	return b != nil && slices.Contains(b.Distributed, a)
}

func bgpDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "bgp", allowedContexts: InMain, allowedArgs: args0 | argsBlock, apply: setBGP},
		{name: "local_as", allowedContexts: InBGP, allowedArgs: args1, apply: setLocalAS},
		{name: "router_id", allowedContexts: InBGP, allowedArgs: args1, apply: setRouterID},
		{name: "hold_time", allowedContexts: InBGP, allowedArgs: args1, apply: setHoldTime},
		{name: "announce", allowedContexts: InBGP, allowedArgs: args1OrMore, repeatable: true, apply: setAnnounce},
		{name: "community", allowedContexts: InBGP, allowedArgs: args1OrMore, repeatable: true, apply: setCommunity},
		{
			name:            "neighbor",
			allowedContexts: InBGP,
			allowedArgs:     args1OrMore,
			repeatable:      true,
			secret:          keyFileParam("as", "source", "multihop"),
			apply:           setNeighbor,
		},
	}
}

func setBGP(s *blockScope, d *Directive) error {
	s.cfg.BGP = &BGP{Pos: d.Pos, HoldTime: defaultBGPHoldTime}
	if s.childScope(d, InBGP).applyBlock(d.Block) {
		s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, s.cfg.completeBGP)
	}
	return nil
}

// completeBGP checks the bgp block as a whole, and sets the defaults that depend on other directives.
func (c *Config) completeBGP() error {
	b := c.BGP
	switch {
	case b.LocalAS == 0:
		return b.Pos.Errorf(`no "local_as" is defined in the "bgp" block`)
	case len(b.Addresses) == 0:
		return b.Pos.Errorf(`no "announce" is defined in the "bgp" block`)
	case len(b.Neighbors) == 0:
		return b.Pos.Errorf(`no "neighbor" is defined in the "bgp" block`)
	case len(b.Distributed) > 0 && c.Cluster == nil:
		return b.Pos.Errorf(`"distribute" requires a "cluster" block`)
	}
	for _, a := range b.Addresses {
		if c.Cluster.IsVirtualIP(a) {
			return b.Pos.Errorf(`%s is also a virtual IP of the "cluster" block; an address is either on one node or announced by all`, a)
		}
		if !slices.ContainsFunc(b.Neighbors, func(n BGPNeighbor) bool { return n.Accepts(a) }) {
			return b.Pos.Errorf(`announcing %s requires a "neighbor" with an %s address`, a, familyName(a))
		}
	}
	for i := range b.Neighbors {
		n := &b.Neighbors[i]
		if !slices.ContainsFunc(b.Addresses, n.Accepts) {
			return n.Pos.Errorf(`there is no %s address to announce to neighbor %s`, familyName(n.Addr.Addr()), n.Name())
		}
		if b.Announces(n.Source) {
			return n.Pos.Errorf(`"source" must be an address of this node alone, but %s is announced`, n.Source)
		}
		switch {
		case n.TTL != 0:
		case n.AS == b.LocalAS:
			n.TTL = math.MaxUint8
		default:
			n.TTL = 1
		}
	}
	return nil
}

func familyName(a netip.Addr) string {
	if a.Is4() {
		return "IPv4"
	}
	return "IPv6"
}

// parseASNumber parses an AS number in the "asplain" or the "asdot" notation of RFC 5396.
func parseASNumber(s string) (uint32, bool) {
	n, err := strconv.ParseUint(s, 10, 32)
	if err == nil {
		return uint32(n), n != 0 && n != asTrans
	}
	as, ok := parseUint16Pair(s, ".")
	return as, ok && as > math.MaxUint16
}

// parseUint16Pair parses two numbers with a separator as the halves of one.
func parseUint16Pair(s, separator string) (uint32, bool) {
	first, second, _ := strings.Cut(s, separator)
	high, highErr := strconv.ParseUint(first, 10, 16)
	low, lowErr := strconv.ParseUint(second, 10, 16)
	return uint32(high<<16 | low), highErr == nil && lowErr == nil
}

func setLocalAS(s *blockScope, d *Directive) error {
	as, ok := parseASNumber(d.Args[0])
	if !ok {
		return d.Pos.Errorf(`invalid AS number "%s" in the "local_as" directive`, d.Args[0])
	}
	s.cfg.BGP.LocalAS = as
	return nil
}

func setRouterID(s *blockScope, d *Directive) error {
	id, err := netip.ParseAddr(d.Args[0])
	if err != nil || !id.Is4() || id.IsUnspecified() {
		return d.Pos.Errorf(`"router_id" must be an IPv4 address other than 0.0.0.0, not "%s"`, d.Args[0])
	}
	s.cfg.BGP.RouterID = id
	return nil
}

func setHoldTime(s *blockScope, d *Directive) error {
	t, ok := parseTime(d.Args[0], true)
	if !ok || t < minBGPHoldTime || t > maxBGPHoldTime {
		return d.Pos.Errorf(`"hold_time" must be from 3s to 65535s, not "%s"`, d.Args[0])
	}
	s.cfg.BGP.HoldTime = t
	return nil
}

func setAnnounce(s *blockScope, d *Directive) error {
	b := s.cfg.BGP
	args := d.Args
	distributes := len(args) > 1 && args[len(args)-1] == "distribute"
	if distributes {
		args = args[:len(args)-1]
	}
	for _, arg := range args {
		a, err := netip.ParseAddr(arg)
		if p, prefixErr := netip.ParsePrefix(arg); prefixErr == nil && p.IsSingleIP() {
			a = p.Addr()
			err = nil
		}
		switch {
		case err != nil || a.Zone() != "" || a.Is4In6():
			return d.Pos.Errorf(`"announce" requires single IP addresses, not "%s"`, arg)
		case !a.IsGlobalUnicast():
			return d.Pos.Errorf(`"%s" cannot be announced: it must be a unicast address that is not loopback or link-local`, arg)
		case b.Announces(a):
			return d.Pos.Errorf(`duplicate address "%s" in the "announce" directive`, a)
		case len(b.Addresses) == maxBGPAddresses:
			return d.Pos.Errorf(`too many addresses in the "bgp" block: the limit is %d`, maxBGPAddresses)
		}
		b.Addresses = append(b.Addresses, a)
		if distributes {
			b.Distributed = append(b.Distributed, a)
		}
	}
	return nil
}

func setCommunity(s *blockScope, d *Directive) error {
	b := s.cfg.BGP
	for _, arg := range d.Args {
		if len(b.Communities)+len(b.LargeCommunities) == maxBGPCommunities {
			return d.Pos.Errorf(`too many communities in the "bgp" block: the limit is %d`, maxBGPCommunities)
		}
		if community, ok := parseCommunity(arg); ok {
			b.Communities = appendIfAbsent(b.Communities, community)
		} else if large, ok := parseLargeCommunity(arg); ok {
			b.LargeCommunities = appendIfAbsent(b.LargeCommunities, large)
		} else {
			return d.Pos.Errorf(`invalid community "%s": it must have the form 65000:100 or 4200000000:1:100, `+
				`or be "no-export" or "no-advertise"`, arg)
		}
	}
	return nil
}

func appendIfAbsent[T comparable](list []T, v T) []T {
	if slices.Contains(list, v) {
		return list
	}
	return append(list, v)
}

func parseCommunity(s string) (uint32, bool) {
	switch s {
	case "no-export":
		return 0xffffff01, true
	case "no-advertise":
		return 0xffffff02, true
	}
	return parseUint16Pair(s, ":")
}

func parseLargeCommunity(s string) (community [3]uint32, ok bool) {
	parts := strings.Split(s, ":")
	if len(parts) != len(community) {
		return community, false
	}
	for i, part := range parts {
		n, err := strconv.ParseUint(part, 10, 32)
		if err != nil {
			return community, false
		}
		community[i] = uint32(n)
	}
	return community, true
}

// setNeighbor parses "192.0.2.1 as=65000 password_file=bgp.key multihop=2 source=192.0.2.21".
func setNeighbor(s *blockScope, d *Directive) error {
	n := BGPNeighbor{Pos: d.Pos}
	var err error
	n.Addr, err = netip.ParseAddrPort(d.Args[0])
	if err != nil {
		a, _ := netip.ParseAddr(strings.Trim(d.Args[0], "[]")) // an invalid address is rejected below
		n.Addr = netip.AddrPortFrom(a, defaultBGPPort)
	}
	if !isSessionAddr(n.Addr.Addr()) || n.Addr.Port() == 0 {
		return d.Pos.Errorf(`"neighbor" requires a unicast IP address with an optional port, not "%s"; IPv6 link-local addresses are not supported`,
			d.Args[0])
	}
	if slices.ContainsFunc(s.cfg.BGP.Neighbors, func(other BGPNeighbor) bool { return other.Addr == n.Addr }) {
		return d.Pos.Errorf(`duplicate neighbor "%s"`, d.Args[0])
	}
	for _, p := range d.Args[1:] {
		if !n.parseParam(s, p) {
			return invalidParam(d, p)
		}
	}
	if n.AS == 0 {
		return d.Pos.Errorf(`"neighbor" must have "as" parameter`)
	}
	s.cfg.BGP.Neighbors = append(s.cfg.BGP.Neighbors, n)
	return nil
}

// isSessionAddr reports whether a can be one end of a BGP session.
func isSessionAddr(a netip.Addr) bool {
	if a.Zone() != "" || a.Is4In6() {
		return false
	}
	return a.IsGlobalUnicast() || a.IsLoopback() || (a.Is4() && a.IsLinkLocalUnicast())
}

func (n *BGPNeighbor) parseParam(s *blockScope, p string) (ok bool) {
	name, value, _ := strings.Cut(p, "=")
	switch {
	case value == "":
		return false
	case name == "as" && n.AS == 0:
		n.AS, ok = parseASNumber(value)
		return ok
	case name == "multihop" && n.TTL == 0:
		hops, err := strconv.ParseUint(value, 10, 8)
		n.TTL = uint8(hops)
		return err == nil && hops > 0
	case name == "source" && !n.Source.IsValid():
		n.Source, _ = netip.ParseAddr(value) // an invalid address is rejected below
		return isSessionAddr(n.Source) && n.Accepts(n.Source)
	case name == "password_file" && n.PasswordFile == "":
		n.PasswordFile = s.fileFromConfDir(n.Pos, value, FileNodeSecret)
		return true
	}
	return false
}
