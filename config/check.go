package config

import (
	"slices"

	"github.com/weir-lb/weir/config/ascii"
)

// address is what all servers say together of one listening address.
type address struct {
	listen  *Listen // the first one
	options *Listen // the one with socket options, if any
	def     *Server // the server written as default_server, if any
	servers []*Server
	ssl     bool
}

// defaultServer gives the server that takes requests for unknown names.
func (a *address) defaultServer() *Server {
	if a.def != nil {
		return a.def
	}
	return a.servers[0]
}

// check applies the rules that only the whole http block can show.
func (b *builder) check() {
	b.withoutHTTP3()
	for _, a := range b.addresses(b.cfg.HTTP) {
		a.applySSLOn()
		b.checkNames(a)
		if a.ssl {
			b.fault(a.checkCertificates())
		}
	}
	for _, srv := range b.cfg.HTTP.Servers {
		if srv.servesTLS() {
			b.fault(srv.TLS.command())
		}
		b.fault(checkTLS(srv))
		b.fault(b.checkCache(srv.Settings))
		b.fault(srv.Charset.check())
		b.fault(b.checkProxy(srv.Own()))
	}
	for _, u := range b.cfg.HTTP.Upstreams {
		b.fault(b.cfg.HTTP.checkResolve(u))
	}
	for _, l := range b.locations() {
		for i := range l.HealthChecks {
			b.fault(b.checkHealth(l, &l.HealthChecks[i]))
		}
		b.fault(b.checkCache(l.Settings))
		b.fault(l.Charset.check())
		b.fault(b.checkProxy(l))
	}
}

// servesTLS tells whether one of the server's addresses is for TLS.
func (srv *Server) servesTLS() bool {
	return slices.ContainsFunc(srv.Listens, func(l Listen) bool { return l.SSL })
}

// addresses collects the listen directives of all servers by address.
func (b *builder) addresses(h *HTTP) []*address {
	var list []*address
	byKey := map[string]*address{}
	for _, srv := range h.Servers {
		for i := range srv.Listens {
			l := &srv.Listens[i]
			a := byKey[l.Key()]
			if a == nil {
				a = &address{listen: l}
				byKey[l.Key()] = a
				list = append(list, a)
			}
			b.fault(a.add(srv, l))
		}
	}
	return list
}

func (a *address) add(srv *Server, l *Listen) error {
	a.servers = append(a.servers, srv)
	a.ssl = a.ssl || l.SSL
	if l.OptionsSet {
		if a.options != nil {
			return l.Pos.Errorf("duplicate listen options for %s", l.Key())
		}
		a.options = l
	}
	if l.DefaultServer {
		if a.def != nil {
			return l.Pos.Errorf("a duplicate default server for %s", l.Key())
		}
		a.def = srv
	}
	return nil
}

// applySSLOn makes a port speak TLS where the default server says "ssl on".
func (a *address) applySSLOn() {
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

// checkNames refuses malformed names, which do no harm where there is only one
// server, and warns of names that two servers share: the first one has them.
func (b *builder) checkNames(a *address) {
	seen := map[string]bool{}
	for _, srv := range a.servers {
		for _, n := range srv.Names {
			if len(a.servers) > 1 && !n.valid() {
				b.fault(n.Pos.Errorf(`invalid server name or wildcard "%s" on %s`, n.Name, a.listen.Key()))
			}
			if n.Kind == NameRegex {
				continue
			}
			key := string(rune('0'+n.Kind)) + n.Name
			if seen[key] {
				b.cfg.Warnings = append(b.cfg.Warnings, Warning{
					Pos: n.place(srv),
					Msg: `conflicting server name "` + n.Name + `" on ` + a.listen.Key() + ", ignored",
				})
			}
			seen[key] = true
		}
	}
}

// place gives where a name was written, or the server for the default name.
func (n *ServerName) place(srv *Server) Pos {
	if n.Pos.IsZero() {
		return srv.Pos
	}
	return n.Pos
}

// checkCertificates applies nginx's rule: the default server of a TLS address
// has a certificate or rejects handshakes, and in the latter case the others
// have one.
func (a *address) checkCertificates() error {
	if len(a.defaultServer().TLS.Certificates) > 0 {
		return nil
	}
	without := func(srv *Server) bool { return len(srv.TLS.Certificates) == 0 && !srv.TLS.RejectHandshake }
	if i := slices.IndexFunc(append([]*Server{a.defaultServer()}, a.servers...), without); i >= 0 {
		srv := append([]*Server{a.defaultServer()}, a.servers...)[i]
		return srv.Pos.Errorf(`no "ssl_certificate" is defined for the "listen ... ssl" directive`)
	}
	return nil
}

// checkTLS applies the rules between the ssl_* directives of a server.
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

// checkResolve applies what "resolve" asks of the upstream around it, which
// inherits what it does not say itself. Servers that are added to an upstream in
// a zone may need a resolver, too.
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

// bodies gives the locations inside l, with the bodies of if and limit_except.
func (l *Location) bodies() []*Location {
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

// Own gives the server's settings as a location for what matches no other.
func (s *Server) Own() *Location {
	return &Location{Pos: s.Pos, Settings: s.Settings, TryFiles: s.TryFiles, Proxy: s.Tunnel}
}

// locations gives every location of the configuration, with the bodies of if
// and limit_except, outer ones first.
func (b *builder) locations() []*Location {
	var list []*Location
	for _, srv := range b.cfg.HTTP.Servers {
		list = append(list, withInner(srv.Locations)...)
	}
	return list
}

// withInner gives locations, each followed by those inside it.
func withInner(outer []*Location) (list []*Location) {
	for _, l := range outer {
		list = append(append(list, l), withInner(l.bodies())...)
	}
	return list
}

// proxies gives every proxy_pass and grpc_pass of the configuration, once each.
func (b *builder) proxies() []*ProxyPass {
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

// Exchanges gives the settings that hold for exchanges with the location's
// upstream.
func (l *Location) Exchanges() *ProxySettings {
	switch {
	case l.Proxy != nil && l.Proxy.GRPC:
		return l.GRPCSettings
	case l.Proxy != nil && l.Proxy.Tunnel:
		return l.TunnelSettings
	}
	return l.ProxySettings
}

// checkProxy refuses a port after the name of an upstream block, a missing one
// elsewhere, and TLS settings that are not complete.
func (b *builder) checkProxy(l *Location) error {
	p := l.Proxy
	if p == nil {
		return nil
	}
	group := b.findUpstream(p.Host) != nil
	switch {
	case p.PortSet && group:
		return p.Pos.Errorf(`upstream "%s" may not have port %d`, p.Host, p.Port)
	case p.Port == 0 && !group && !p.Vars && p.Unix == "":
		return p.Pos.Errorf(`no port in upstream "%s"`, p.Host)
	case !p.Tunnel && (p.TLS || p.Vars):
		if len(l.Exchanges().TLS.Commands) > 0 {
			l.Settings = l.Clone()
		}
		if err := l.Exchanges().TLS.command(); err != nil {
			return err
		}
		return checkProxyTLS(&l.Exchanges().TLS, p)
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
	if b.groups == nil {
		b.groups = map[string]*Upstream{}
		for _, u := range slices.Backward(b.cfg.HTTP.Upstreams) { // of names that differ in case only the first one counts
			b.groups[ascii.ToLower(u.Name)] = u
		}
	}
	return b.groups[ascii.ToLower(name)]
}
