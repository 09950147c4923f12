package config

import (
	"cmp"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Listen is one listen directive, or one port of a range.
type Listen struct {
	Pos  Pos
	Text string // the address as written

	Addr netip.AddrPort // IP address and port; unset if Unix or Host is set
	Host string         // host name to resolve and listen on, at Port; empty for other addresses
	Port uint16
	Unix string // path of a unix socket; empty otherwise

	DefaultServer bool
	SSL           bool
	HTTP2         bool // set by the deprecated "listen ... http2" parameter
	ProxyProtocol bool
	UDP           bool
	Options       ListenOptions
	OptionsSet    bool // this directive sets socket options, which apply to all servers on the address
	QUIC          bool // HTTP/3; UDP is set too
}

// ListenOptions holds the socket options of a listen directive.
type ListenOptions struct {
	Bind      bool
	Backlog   int // listen backlog; 511 by default
	RcvBuf    int64
	SndBuf    int64
	FastOpen  int // TCP Fast Open queue length; -1 disables it
	Deferred  bool
	ReusePort bool
	IPv6Only  bool // ipv6only parameter; on by default
	Multipath bool
	KeepAlive KeepAliveOption
}

// KeepAliveOption is the so_keepalive parameter of listen.
type KeepAliveOption struct {
	Mode     TriStateFlag
	Idle     time.Duration // idle time before the first TCP keepalive probe; 0 uses the system default
	Interval time.Duration
	Count    int
}

func defaultListenOptions() ListenOptions {
	return ListenOptions{Backlog: 511, FastOpen: -1, IPv6Only: true}
}

// defaultListen returns the address of a server that has no listen directive.
func defaultListen(port uint16) Listen {
	addr := netip.AddrPortFrom(netip.IPv4Unspecified(), port)
	return Listen{Text: addr.String(), Addr: addr, Port: port, Options: defaultListenOptions()}
}

func setListen(s *blockScope, d *Directive) error {
	l := Listen{Pos: d.Pos, Text: d.Args[0], Options: defaultListenOptions()}
	last, errMsg := l.parseAddress(d.Args[0])
	if errMsg == "" && s.blockType == InStreamServer && l.Unix == "" && !hasPort(d.Args[0]) {
		errMsg = "no port"
	}
	if errMsg != "" {
		return d.Pos.Errorf(`%s in "%s" of the "listen" directive`, errMsg, d.Args[0])
	}
	for _, p := range d.Args[1:] {
		if err := l.parseParam(s, d, p); err != nil {
			return err
		}
	}
	err := s.addListens(d, l, last)
	if l.QUIC { // errors in a QUIC listener are deferred: checkQUIC decides whether they are fatal
		s.server.QUIC = d.Pos
		s.server.firstQUICListenErr = cmp.Or(s.server.firstQUICListenErr, err)
		err = nil
	}
	return err
}

// addListens adds a copy of l to the server for each port in the range from l.Port to last.
func (s *blockScope) addListens(d *Directive, l Listen, last uint16) error {
	if err := l.checkUDP(d); err != nil {
		return err
	}
	if last > l.Port {
		s.portsInRanges += int(last-l.Port) + 1
		if s.portsInRanges > maxPortsInRanges {
			return d.Pos.Errorf(`the ranges of all "listen" directives have more than %d ports`, maxPortsInRanges)
		}
	}
	for port := int(l.Port); port <= int(last); port++ {
		l.Port = uint16(port)
		if l.Addr.IsValid() {
			l.Addr = netip.AddrPortFrom(l.Addr.Addr(), l.Port)
		}
		if !s.markDirectiveSeen("listen " + l.Key()) {
			return d.Pos.Errorf("a duplicate listen %s", l.Key())
		}
		s.server.Listens = append(s.server.Listens, l)
	}
	return nil
}

// checkUDP rejects parameters that are incompatible with udp or quic.
func (l *Listen) checkUDP(d *Directive) error {
	if !l.UDP {
		return nil
	}
	transport := "udp"
	if l.QUIC {
		transport = "quic"
	}
	for _, p := range d.Args[1:] {
		name, _, _ := strings.Cut(p, "=")
		if slices.Contains([]string{"ssl", "http2", "proxy_protocol", "so_keepalive", "backlog", "fastopen", "deferred", "multipath"}, name) {
			return directiveError(d, `"`+name+`" parameter is incompatible with "`+transport+`"`)
		}
	}
	if l.Unix != "" {
		return directiveError(d, `"`+transport+`" parameter is not supported with unix sockets`)
	}
	return nil
}

// Key returns the canonical form of the address, used for comparison and in messages: "0.0.0.0:80", "[::]:80",
// "unix:/path", "name:80" or "0.0.0.0:53 udp".
func (l *Listen) Key() string {
	if l.UDP {
		of := *l
		of.UDP = false
		return of.Key() + " udp"
	}
	switch {
	case l.Unix != "":
		return "unix:" + l.Unix
	case l.Addr.IsValid():
		return l.Addr.String()
	}
	return hostPort{host: l.Host, port: l.Port}.String()
}

// parseAddress parses a listen address. It returns the last port of the range, which equals l.Port for a single port.
func (l *Listen) parseAddress(s string) (last uint16, errMsg string) {
	if path, ok := cutPrefixFold(s, "unix:"); ok {
		hp, errMsg := parseUnixAddress(path, false)
		l.Unix = hp.unixPath
		return 0, errMsg
	}
	host := "*"
	ports := s
	if !hasPort(s) {
		host = s
		ports = "80"
	} else if i := strings.LastIndexByte(s, ':'); i >= 0 {
		host, ports = s[:i], s[i+1:]
	}
	l.Port, last, errMsg = parsePorts(ports)
	if errMsg != "" {
		return 0, errMsg
	}
	switch {
	case host == "":
		return 0, "no host"
	case host == "*":
		l.Addr = netip.AddrPortFrom(netip.IPv4Unspecified(), l.Port)
	case strings.HasPrefix(host, "["):
		if !strings.HasSuffix(host, "]") {
			return 0, "invalid host"
		}
		a, err := netip.ParseAddr(host[1 : len(host)-1])
		if err != nil || !a.Is6() {
			return 0, "invalid IPv6 address"
		}
		l.Addr = netip.AddrPortFrom(a, l.Port)
	case strings.ContainsAny(host, "/?"):
		return 0, "invalid host"
	default:
		if a, err := netip.ParseAddr(host); err == nil && a.Is4() {
			l.Addr = netip.AddrPortFrom(a, l.Port)
		} else {
			l.Host = host
		}
	}
	return last, ""
}

// hasPort reports whether s includes a port or is only a port.
func hasPort(s string) bool {
	return strings.Trim(s, "0123456789-") == "" || strings.LastIndexByte(s, ':') > strings.LastIndexByte(s, ']')
}

func parsePorts(s string) (first, last uint16, errMsg string) {
	a, b, isRange := strings.Cut(s, "-")
	if !isRange {
		b = a
	}
	n, ok1 := parseNumber(a)
	m, ok2 := parseNumber(b)
	switch {
	case !ok1 || !ok2, min(n, m) < 1, max(n, m) > math.MaxUint16:
		return 0, 0, "invalid port"
	case n > m:
		return 0, 0, "invalid port range"
	}
	return uint16(n), uint16(m), ""
}

// parseParam parses one parameter after the address.
func (l *Listen) parseParam(s *blockScope, d *Directive, p string) error {
	if s.blockType == InStreamServer {
		switch p {
		case "udp":
			l.UDP = true
			return nil
		case "http2", "quic", "default":
			return invalidParam(d, p)
		}
	}
	switch p {
	case "default_server", "default":
		l.DefaultServer = true
	case "ssl":
		l.SSL = true
	case "proxy_protocol":
		l.ProxyProtocol = true
	case "http2":
		l.HTTP2 = true
		s.addAdviceNote(d.Pos, "listen ... http2",
			`the "listen ... http2" directive is deprecated, use the "http2" directive instead`)
	case "quic":
		l.QUIC = true
		l.UDP = true
	default:
		l.OptionsSet = true
		l.Options.Bind = true
		return l.parseSocketOption(s, d, p)
	}
	return nil
}

func (l *Listen) parseSocketOption(s *blockScope, d *Directive, p string) error {
	o := &l.Options
	name, v, _ := strings.Cut(p, "=")
	n, isNumber := parseNumber(v)
	bytes, isSize := parseSize(v)
	switch {
	case p == "bind":
	case p == "deferred":
		o.Deferred = true
	case p == "reuseport":
		o.ReusePort = true
	case p == "multipath":
		o.Multipath = true
	case name == "backlog" && isNumber && n > 0:
		o.Backlog = n
	case name == "fastopen" && isNumber:
		o.FastOpen = n
	case name == "rcvbuf" && isSize && bytes > 0:
		o.RcvBuf = bytes
	case name == "sndbuf" && isSize && bytes > 0:
		o.SndBuf = bytes
	case name == "backlog", name == "fastopen", name == "rcvbuf", name == "sndbuf":
		return d.Pos.Errorf(`invalid %s "%s"`, name, p)
	case p == "ipv6only=on":
		o.IPv6Only = true
	case p == "ipv6only=off":
		o.IPv6Only = false
	case name == "so_keepalive":
		return o.parseKeepalive(d, v)
	case name == "setfib" || name == "accept_filter":
		s.addCompatibilityNote(d, "listen ... "+name, Ignored, "this socket option exists only on BSD systems")
	default:
		return invalidParam(d, p)
	}
	return nil
}

// parseKeepalive parses "on", "off" or "idle:interval:count", where each part is optional.
func (o *ListenOptions) parseKeepalive(d *Directive, v string) error {
	switch v {
	case "on":
		o.KeepAlive.Mode = FlagOn
		return nil
	case "off":
		o.KeepAlive.Mode = FlagOff
		return nil
	}
	parts := strings.Split(v, ":")
	if len(parts) > 3 || strings.Trim(v, ":") == "" {
		return d.Pos.Errorf(`invalid so_keepalive value: "%s"`, v)
	}
	parts = append(parts, "", "")
	ok := true
	seconds := func(s string) (t time.Duration) {
		if s != "" && ok {
			t, ok = parseTime(s, true)
		}
		return t
	}
	k := KeepAliveOption{Mode: FlagOn, Idle: seconds(parts[0]), Interval: seconds(parts[1])}
	if parts[2] != "" && ok {
		k.Count, ok = parseNumber(parts[2])
	}
	if !ok {
		return d.Pos.Errorf(`invalid so_keepalive value: "%s"`, v)
	}
	o.KeepAlive = k
	return nil
}

// listenAddress merges the listen directives of all servers for one address.
type listenAddress struct {
	firstListen             *Listen
	listenWithSocketOptions *Listen // the directive that sets socket options, if any
	explicitDefaultServer   *Server // the server marked default_server, if any
	servers                 []*Server
	listens                 []*Listen // the directive of each of servers
	ssl                     bool
}

// defaultServer returns the server that handles requests for unknown names.
func (a *listenAddress) defaultServer() *Server {
	if a.explicitDefaultServer != nil {
		return a.explicitDefaultServer
	}
	return a.servers[0]
}

// listenAddresses groups by address the listen directives of h's servers for which selected returns true. It passes
// conflicts between them to report.
func listenAddresses(h *HTTP, selected func(*Listen) bool, report func(error)) []*listenAddress {
	var list []*listenAddress
	byKey := map[string]*listenAddress{}
	for _, srv := range h.Servers {
		for i := range srv.Listens {
			l := &srv.Listens[i]
			if !selected(l) {
				continue
			}
			a := byKey[l.Key()]
			if a == nil {
				a = &listenAddress{firstListen: l}
				byKey[l.Key()] = a
				list = append(list, a)
			}
			report(a.addServer(srv, l))
		}
	}
	return list
}

func (a *listenAddress) addServer(srv *Server, l *Listen) error {
	a.servers = append(a.servers, srv)
	a.listens = append(a.listens, l)
	a.ssl = a.ssl || l.SSL
	if l.OptionsSet {
		if a.listenWithSocketOptions != nil {
			return l.Pos.Errorf("duplicate listen options for %s", l.Key())
		}
		a.listenWithSocketOptions = l
	}
	if l.DefaultServer {
		if a.explicitDefaultServer != nil {
			return l.Pos.Errorf("a duplicate default server for %s", l.Key())
		}
		a.explicitDefaultServer = srv
	}
	return nil
}
