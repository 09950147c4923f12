package config

import (
	"slices"
	"strings"
)

// ProxyPass is a proxy_pass directive or its equivalent for another UpstreamKind.
type ProxyPass struct {
	Pos  Pos
	Kind UpstreamKind
	URL  Text // as written
	Vars bool // URL contains variables and is parsed per request, so Host, Port and the other parsed fields are empty

	TLS        bool   // the scheme is https://, grpcs:// or suwsgi://
	Host       string // upstream name, host name, IPv4 address or [IPv6] address, without port
	Port       uint16 // for proxy_pass, 80 or 443 by default; other protocols have no default port
	PortSet    bool   // the port was specified
	Unix       string // socket path of a "unix:" address; Host is then empty
	HostHeader string // $proxy_host: Host, plus the port unless it is the scheme's default; localhost for Unix
	URI        string // URI part of the URL; if HasURI, it replaces Prefix in the request path
	HasURI     bool
	Prefix     string // the location's pattern, which URI replaces; empty in regex and named locations

	// UpstreamSettings holds the fastcgi_*, uwsgi_* or scgi_* settings. It is nil for other protocols;
	// Location.UpstreamSettings works for all of them.
	UpstreamSettings *ProxySettings
}

// Scheme returns the URL scheme, such as "https://".
func (p *ProxyPass) Scheme() string { return p.Kind.Scheme(p.TLS) }

// MayUseTLS reports whether the scheme selects TLS, or comes from variables and could.
func (p *ProxyPass) MayUseTLS() bool { return p.TLS || (p.Vars && p.Kind.SupportsTLS()) }

// setProxyPass parses the URL of proxy_pass.
func setProxyPass(s *blockScope, d *Directive) error {
	p := &ProxyPass{Pos: d.Pos, URL: d.argText(0)}
	s.location.copyContentHandler(&Location{Proxy: p})
	if hasVars(p.URL.Value) {
		p.Vars = true
		return nil
	}
	rest, port, ok := cutScheme(p.URL.Value)
	if !ok {
		return d.Pos.Errorf("invalid URL prefix")
	}
	p.TLS = port == 443
	hp, errMsg := parseHostPort(rest, port, true)
	if errMsg != "" {
		return d.Pos.Errorf(`%s in upstream "%s"`, errMsg, rest)
	}
	p.Host = hp.host
	p.Port = hp.port
	p.PortSet = hp.portSet
	p.Unix = hp.unixPath
	p.URI = hp.uri
	p.HasURI = hp.uri != ""
	if strings.HasPrefix(p.URI, "?") {
		p.URI = "/" + p.URI
	}
	switch {
	case p.Unix != "":
		p.HostHeader = "localhost"
	case hp.port == port:
		p.HostHeader = hp.host
	default:
		p.HostHeader = hp.String()
	}
	if s.location.hasLiteralPath() {
		p.Prefix = s.location.Pattern
	} else if p.HasURI {
		return d.Pos.Errorf(`"proxy_pass" cannot have URI part in location given by regular expression, ` +
			`or inside named location, or inside "if" statement, or inside "limit_except" block`)
	}
	return nil
}

// cutScheme removes the scheme from a URL and returns the rest and the default port.
func cutScheme(url string) (rest string, port uint16, ok bool) {
	rest, ok = cutPrefixFold(url, "https://")
	if ok {
		return rest, 443, true
	}
	rest, ok = cutPrefixFold(url, "http://")
	return rest, 80, ok
}

// setAddress parses an address that has no scheme and no default port.
func (p *ProxyPass) setAddress(d *Directive, address string) error {
	hp, errMsg := parseHostPort(address, 0, false)
	if errMsg != "" {
		return d.Pos.Errorf(`%s in upstream "%s"`, errMsg, address)
	}
	p.Host = hp.host
	p.Port = hp.port
	p.PortSet = hp.portSet
	p.Unix = hp.unixPath
	switch {
	case p.Unix != "":
		p.HostHeader = "localhost"
	case p.PortSet:
		p.HostHeader = hp.String()
	default:
		p.HostHeader = hp.host
	}
	return nil
}

// UpstreamSettings returns the settings for the protocol of l's upstream, such as the proxy_* or grpc_* settings.
func (l *Location) UpstreamSettings() *ProxySettings {
	switch {
	case l.Proxy == nil || l.Proxy.Kind == KindHTTP:
		return l.ProxySettings
	case l.Proxy.Kind == KindGRPC:
		return l.GRPCSettings
	case l.Proxy.Kind == KindTunnel:
		return l.TunnelSettings
	}
	return l.Proxy.UpstreamSettings
}

// proxyPasses returns the proxy_pass directive or its equivalent of each location that has one. The bodies of if and
// limit_except may repeat that of their location.
func (b *builder) proxyPasses() []*ProxyPass {
	var list []*ProxyPass
	for _, l := range b.allLocations() {
		if l.Proxy != nil {
			list = append(list, l.Proxy)
		}
	}
	return list
}

// checkProxy validates l's proxy_pass. It rejects a port after the name of an upstream block, a missing port if the
// protocol has no default, and incomplete TLS settings.
func (b *builder) checkProxy(l *Location) error {
	p := l.Proxy
	if p == nil {
		return nil
	}
	if p.Kind.IsCGI() {
		b.addError(b.finishCGISettings(l))
	}
	isUpstream := b.findUpstream(p.Host) != nil
	switch {
	case p.PortSet && isUpstream:
		return p.Pos.Errorf(`upstream "%s" may not have port %d`, p.Host, p.Port)
	case p.Port == 0 && !isUpstream && !p.Vars && p.Unix == "":
		return p.Pos.Errorf(`no port in upstream "%s"`, p.Host)
	case p.MayUseTLS():
		if len(l.UpstreamSettings().TLS.Commands) > 0 {
			l.ProxySettings = new(*l.ProxySettings)
			l.GRPCSettings = new(*l.GRPCSettings)
		}
		if err := l.UpstreamSettings().TLS.applySSLConfCommands(); err != nil {
			return err
		}
		return checkProxyTLS(&l.UpstreamSettings().TLS, p)
	}
	return nil
}

// lintMixedTLSUpstreams warns about upstreams that are used both with and without TLS, because servers rarely accept both on one
// port.
func (b *builder) lintMixedTLSUpstreams() {
	passes := b.proxyPasses()
	if !slices.ContainsFunc(passes, (*ProxyPass).MayUseTLS) {
		return
	}
	first := map[*Upstream]*ProxyPass{}
	warned := map[*Upstream]bool{}
	for _, p := range passes {
		u := b.findUpstream(p.Host)
		switch {
		case p.Vars || u == nil || warned[u]:
		case first[u] == nil:
			first[u] = p
		case first[u].TLS != p.TLS:
			warned[u] = true
			plain := first[u]
			tls := p
			if plain.TLS {
				plain, tls = tls, plain
			}
			b.warn(tls.Pos, `upstream "`+u.Name+`" is used with `+tls.Scheme()+` here and with `+plain.Scheme()+` at `+plain.Pos.String(),
				"if its servers do not use TLS, the handshake fails and clients get 502")
		}
	}
}
