package config

import (
	"net/netip"
	"slices"
	"strings"
	"time"
)

// setUpstream builds an upstream block.
func setUpstream(s *scope, d *Directive) error {
	name := d.Args[0]
	if !s.firstUse("upstream " + name) {
		return d.Pos.Errorf(`duplicate upstream "%s"`, name)
	}
	u := &Upstream{Pos: d.Pos, Name: name, Keepalive: DefaultKeepalive()}
	c := s.child(d, InUpstream)
	if u.Stream = s.context == InStream; u.Stream {
		c.context = InStreamUpstream
	}
	c.upstream = u
	parsedOK := c.walk(d.Block)
	declare(s.builder, s.http, "upstream", u.Name, u)
	declare(s.builder, s.http, "state", u.State, u)
	declare(s.builder, s.http, "sticky zone", u.Sticky.Learn.Zone, u)
	if u.ZoneSize != 0 {
		declare(s.builder, s.http, "sized zone", u.Zone, u)
	}
	s.http.Upstreams = append(s.http.Upstreams, u)
	if !parsedOK {
		return nil
	}
	if err := u.checkState(); err != nil {
		return err
	}
	if len(u.Servers) == 0 && u.Zone == "" {
		return d.End.Errorf("no servers are inside upstream")
	}
	if len(u.Servers) > 0 && !slices.ContainsFunc(u.Servers, func(s UpstreamServer) bool { return !s.Backup }) {
		return d.Pos.Errorf(`no servers in upstream "%s"`, name)
	}
	return nil
}

func setZone(s *scope, d *Directive) error {
	u := s.upstream
	if d.Args[0] == "" {
		return d.Pos.Errorf(`invalid zone name "%s"`, d.Args[0])
	}
	u.Zone, u.ZoneSize = d.Args[0], 0
	if len(d.Args) == 1 {
		return nil
	}
	n, ok := parseSize(d.Args[1])
	if !ok {
		return d.Pos.Errorf(`invalid zone size "%s"`, d.Args[1])
	}
	if n < 8*pageSize {
		return d.Pos.Errorf(`zone "%s" is too small`, u.Zone)
	}
	if other := findDeclared[Upstream](s.builder, s.http, "sized zone", u.Zone); other != nil && other.ZoneSize != n {
		return d.Pos.Errorf(`the size %d of shared memory zone "%s" conflicts with already declared size %d`, n, u.Zone, other.ZoneSize)
	}
	u.ZoneSize = n
	return nil
}

func setKeepalive(s *scope, d *Directive) error {
	n, ok := parseNumber(d.Args[0])
	if !ok {
		return d.Pos.Errorf(`invalid value "%s" in "%s" directive`, d.Args[0], d.Name)
	}
	k := &s.upstream.Keepalive
	k.Connections, k.Local, k.Written = n, false, true
	if len(d.Args) == 2 {
		if d.Args[1] != "local" {
			return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[1])
		}
		k.Local = true
		s.addNote(d, "keepalive ... local", Ignored, "idle connections are shared only by locations that reach the servers in the same way")
	}
	return nil
}

// setQueue parses the length and timeout of an upstream's request queue.
func setQueue(s *scope, d *Directive) error {
	q := Queue{Pos: d.Pos, Timeout: defaultQueueTimeout}
	var ok bool
	if q.Length, ok = parseNumber(d.Args[0]); !ok || q.Length == 0 {
		return d.Pos.Errorf(`invalid value "%s" in "%s" directive`, d.Args[0], d.Name)
	}
	if len(d.Args) == 2 {
		v, named := strings.CutPrefix(d.Args[1], "timeout=")
		if q.Timeout, ok = parseTime(v, false); !named || !ok || q.Timeout == 0 {
			return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[1])
		}
	}
	s.upstream.Queue = q
	return nil
}

// defaultQueueTimeout is how long a request waits for a server.
const defaultQueueTimeout = 60 * time.Second

// IsName reports whether the address is a name to be resolved.
func (u *UpstreamServer) IsName() bool {
	if u.Unix != "" || strings.HasPrefix(u.Host, "[") {
		return false
	}
	_, _, ok := parseCIDR(u.Host)
	return !ok
}

// LiteralAddr returns the line's IP address and port. ok is false for host names and unix sockets.
func (u *UpstreamServer) LiteralAddr() (at netip.AddrPort, ok bool) {
	host := u.Host
	if len(host) > 1 && host[0] == '[' {
		host = host[1 : len(host)-1]
	}
	addr, err := netip.ParseAddr(host)
	return netip.AddrPortFrom(addr, u.Port), err == nil
}
