package config

import (
	"slices"

	"github.com/weir-lb/weir/internal/ascii"
)

// listenAddress merges the listen directives of all servers for one address.
type listenAddress struct {
	listen          *Listen // the first listen directive
	options         *Listen // the directive that sets socket options, if any
	explicitDefault *Server // the server marked default_server, if any
	servers         []*Server
	ssl             bool
}

// defaultServer returns the server that handles requests for unknown names.
func (a *listenAddress) defaultServer() *Server {
	if a.explicitDefault != nil {
		return a.explicitDefault
	}
	return a.servers[0]
}

// checkHTTP runs the checks that need the complete http block.
func (b *builder) checkHTTP() {
	b.stripHTTP3AltSvc()
	for _, a := range b.listenAddresses(b.cfg.HTTP) {
		a.applySSLOn()
		b.checkNames(a)
		if a.ssl {
			b.addError(a.checkCertificates())
		}
	}
	for _, srv := range b.cfg.HTTP.Servers {
		if srv.servesTLS() {
			b.addError(srv.TLS.applyCommands())
		}
		b.addError(checkTLS(srv))
		b.addError(b.checkCache(srv.Settings))
		b.addError(srv.Charset.check())
		b.addError(b.checkProxy(srv.DefaultLocation()))
	}
	for _, u := range b.cfg.HTTP.Upstreams {
		b.addError(b.cfg.HTTP.checkResolve(u))
	}
	for _, l := range b.locations() {
		for i := range l.HealthChecks {
			b.addError(b.checkHealthCheck(l, &l.HealthChecks[i]))
		}
		b.addError(b.checkCache(l.Settings))
		b.addError(l.Charset.check())
		b.addError(b.checkProxy(l))
	}
}

// servesTLS reports whether the server listens for TLS on any address.
func (srv *Server) servesTLS() bool {
	return slices.ContainsFunc(srv.Listens, func(l Listen) bool { return l.SSL })
}

// listenAddresses groups the listen directives of all servers by address.
func (b *builder) listenAddresses(h *HTTP) []*listenAddress {
	var list []*listenAddress
	byKey := map[string]*listenAddress{}
	for _, srv := range h.Servers {
		for i := range srv.Listens {
			l := &srv.Listens[i]
			a := byKey[l.Key()]
			if a == nil {
				a = &listenAddress{listen: l}
				byKey[l.Key()] = a
				list = append(list, a)
			}
			b.addError(a.add(srv, l))
		}
	}
	return list
}

func (a *listenAddress) add(srv *Server, l *Listen) error {
	a.servers = append(a.servers, srv)
	a.ssl = a.ssl || l.SSL
	if l.OptionsSet {
		if a.options != nil {
			return l.Pos.Errorf("duplicate listen options for %s", l.Key())
		}
		a.options = l
	}
	if l.DefaultServer {
		if a.explicitDefault != nil {
			return l.Pos.Errorf("a duplicate default server for %s", l.Key())
		}
		a.explicitDefault = srv
	}
	return nil
}

// applySSLOn enables TLS on the address if its default server has "ssl on".
func (a *listenAddress) applySSLOn() {
	if a.defaultServer().TLS.Pos.On.IsZero() {
		return
	}
	for _, srv := range a.servers {
		for i := range srv.Listens {
			l := &srv.Listens[i]
			l.SSL = l.SSL || l.Key() == a.listen.Key()
		}
	}
}

// checkNames rejects malformed server names, unless the address has only one server, where they are harmless. It warns
// about names shared by two servers; the first server wins.
func (b *builder) checkNames(a *listenAddress) {
	seen := map[string]bool{}
	for _, srv := range a.servers {
		for _, n := range srv.Names {
			if len(a.servers) > 1 && !n.valid() {
				b.addError(n.Pos.Errorf(`invalid server name or wildcard "%s" on %s`, n.Name, a.listen.Key()))
			}
			if n.Kind == NameRegex {
				continue
			}
			key := string(rune('0'+n.Kind)) + n.Name
			if seen[key] {
				b.cfg.Warnings = append(b.cfg.Warnings, Warning{
					Pos: n.position(srv),
					Msg: `conflicting server name "` + n.Name + `" on ` + a.listen.Key() + ", ignored",
				})
			}
			seen[key] = true
		}
	}
}

// position returns the position of the name, or of the server for the default name.
func (n *ServerName) position(srv *Server) Pos {
	if n.Pos.IsZero() {
		return srv.Pos
	}
	return n.Pos
}

// checkCertificates enforces nginx's rule for a TLS address: the default server must have a certificate or reject
// handshakes, and in the latter case the same goes for every other server.
func (a *listenAddress) checkCertificates() error {
	if len(a.defaultServer().TLS.Certificates) > 0 {
		return nil
	}
	lacksCert := func(srv *Server) bool { return len(srv.TLS.Certificates) == 0 && !srv.TLS.RejectHandshake }
	if i := slices.IndexFunc(append([]*Server{a.defaultServer()}, a.servers...), lacksCert); i >= 0 {
		srv := append([]*Server{a.defaultServer()}, a.servers...)[i]
		return srv.Pos.Errorf(`no "ssl_certificate" is defined for the "listen ... ssl" directive`)
	}
	return nil
}

// checkTLS checks that a server's ssl_* directives are consistent.
func checkTLS(srv *Server) error {
	t := &srv.TLS
	if !t.Pos.On.IsZero() && len(t.Certificates) == 0 && !t.RejectHandshake {
		return t.Pos.On.Errorf(`no "ssl_certificate" is defined for the "ssl" directive`)
	}
	if n := len(t.CertificateKeys); n < len(t.Certificates) {
		c := t.Certificates[len(t.Certificates)-1]
		return c.Pos.Errorf(`no "ssl_certificate_key" is defined for certificate "%s"`, c.Value)
	}
	if len(t.Certificates) == 0 {
		return nil
	}
	if t.OCSP.Check != CheckNone && t.VerifyClient == VerifyOptionalNoCA {
		return t.Pos.VerifyClient.Errorf(`"ssl_ocsp" is incompatible with "ssl_verify_client optional_no_ca"`)
	}
	needsCA := t.VerifyClient == VerifyOn || t.VerifyClient == VerifyOptional
	if needsCA && t.ClientCertificate == "" && t.TrustedCertificate == "" {
		return t.Pos.VerifyClient.Errorf("no ssl_client_certificate or ssl_trusted_certificate for ssl_verify_client")
	}
	if t.Ciphers == "" {
		return t.Pos.Ciphers.Errorf(`"ssl_ciphers" must not be empty`)
	}
	return nil
}

// checkResolve checks the requirements of the "resolve" parameter, after filling in the resolver settings that the
// upstream inherits. Any upstream with a zone inherits them, because servers added at run time may need a resolver.
func (h *HTTP) checkResolve(u *Upstream) error {
	if u.Resolver == nil && u.Zone != "" {
		u.Resolver = h.Resolver
	}
	if u.ResolverTimeout == 0 && u.Resolver != nil {
		u.ResolverTimeout = h.ResolverTimeout
	}
	for _, s := range u.Servers {
		switch {
		case !s.Resolve:
		case u.Zone == "":
			return s.Pos.Errorf(`resolving names at run time requires upstream "%s" to be in shared memory`, u.Name)
		case u.Resolver == nil:
			return s.Pos.Errorf(`no resolver defined to resolve names at run time in upstream "%s"`, u.Name)
		}
	}
	return nil
}

// children returns the locations nested in l, including the bodies of if and limit_except.
func (l *Location) children() []*Location {
	list := slices.Clone(l.Locations)
	for _, in := range l.Rewrite {
		if op, ok := in.(*If); ok {
			list = append(list, op.Body)
		}
	}
	if l.LimitExcept != nil {
		list = append(list, l.LimitExcept.Body)
	}
	return list
}

// DefaultLocation returns a location with the server's settings, for requests that match no location.
func (s *Server) DefaultLocation() *Location {
	return &Location{Pos: s.Pos, Settings: s.Settings, TryFiles: s.TryFiles, Proxy: s.Tunnel}
}

// locations returns all locations, including the bodies of if and limit_except, parents first.
func (b *builder) locations() []*Location {
	var list []*Location
	for _, srv := range b.cfg.HTTP.Servers {
		list = append(list, flattenLocations(srv.Locations)...)
	}
	return list
}

// flattenLocations returns the given locations, each followed by its descendants.
func flattenLocations(outer []*Location) (list []*Location) {
	for _, l := range outer {
		list = append(append(list, l), flattenLocations(l.children())...)
	}
	return list
}

// proxyPasses returns every proxy_pass and grpc_pass once.
func (b *builder) proxyPasses() []*ProxyPass {
	var list []*ProxyPass
	seen := map[*ProxyPass]bool{nil: true}
	for _, l := range b.locations() {
		if !seen[l.Proxy] {
			seen[l.Proxy] = true
			list = append(list, l.Proxy)
		}
	}
	return list
}

// UpstreamSettings returns the proxy, gRPC or tunnel settings, whichever apply to the location's upstream.
func (l *Location) UpstreamSettings() *ProxySettings {
	switch {
	case l.Proxy != nil && l.Proxy.GRPC:
		return l.GRPCSettings
	case l.Proxy != nil && l.Proxy.Tunnel:
		return l.TunnelSettings
	}
	return l.ProxySettings
}

// checkProxy rejects a port after an upstream block's name, a missing port elsewhere, and incomplete TLS settings.
func (b *builder) checkProxy(l *Location) error {
	p := l.Proxy
	if p == nil {
		return nil
	}
	isUpstream := b.findUpstream(p.Host) != nil
	switch {
	case p.PortSet && isUpstream:
		return p.Pos.Errorf(`upstream "%s" may not have port %d`, p.Host, p.Port)
	case p.Port == 0 && !isUpstream && !p.Vars && p.Unix == "":
		return p.Pos.Errorf(`no port in upstream "%s"`, p.Host)
	case !p.Tunnel && (p.TLS || p.Vars):
		if len(l.UpstreamSettings().TLS.Commands) > 0 {
			l.Settings = l.Clone()
		}
		if err := l.UpstreamSettings().TLS.applyCommands(); err != nil {
			return err
		}
		return checkProxyTLS(&l.UpstreamSettings().TLS, p)
	}
	return nil
}

func checkProxyTLS(t *ProxyTLS, p *ProxyPass) error {
	family := "proxy"
	if p.GRPC {
		family = "grpc"
	}
	if c := t.Certificate; c.Value != "" && t.CertificateKey.Value == "" {
		return c.Pos.Errorf(`no "%s_ssl_certificate_key" is defined for certificate "%s"`, family, c.Value)
	}
	if t.Verify && t.TrustedCertificate == "" {
		return t.Pos.Verify.Errorf("no %s_ssl_trusted_certificate for %[1]s_ssl_verify", family)
	}
	return nil
}

func (b *builder) findUpstream(name string) *Upstream {
	if b.upstreamsByName == nil {
		b.upstreamsByName = map[string]*Upstream{}
		for _, u := range slices.Backward(b.cfg.HTTP.Upstreams) { // among names that differ only in case, the first wins
			b.upstreamsByName[ascii.ToLower(u.Name)] = u
		}
	}
	return b.upstreamsByName[ascii.ToLower(name)]
}
