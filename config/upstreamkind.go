package config

import "slices"

// UpstreamKind identifies the directive that passes requests to an upstream, and with it the protocol and the family of
// directives that configure it.
type UpstreamKind uint8

// Values of UpstreamKind.
const (
	KindHTTP UpstreamKind = iota
	KindGRPC
	KindTunnel
	KindFastCGI
	KindUWSGI
	KindSCGI
	NumUpstreamKinds
)

// upstreamKindNames holds the directive prefix and the URL schemes of each UpstreamKind.
var upstreamKindNames = [NumUpstreamKinds]struct{ prefix, scheme, tlsScheme string }{
	KindHTTP:    {"proxy_", "http://", "https://"},
	KindGRPC:    {"grpc_", "grpc://", "grpcs://"},
	KindTunnel:  {"tunnel_", "tunnel://", ""},
	KindFastCGI: {"fastcgi_", "fastcgi://", ""},
	KindUWSGI:   {"uwsgi_", "uwsgi://", "suwsgi://"},
	KindSCGI:    {"scgi_", "scgi://", ""},
}

// DirectiveName returns the name of one of the kind's directives, such as proxy_pass for "pass".
func (k UpstreamKind) DirectiveName(suffix string) string {
	return upstreamKindNames[k].prefix + suffix
}

// Scheme returns the kind's URL scheme, including "://". Only kinds that support TLS accept it in an address; for the
// others it appears only in the error log.
func (k UpstreamKind) Scheme(tls bool) string {
	if tls {
		return upstreamKindNames[k].tlsScheme
	}
	return upstreamKindNames[k].scheme
}

// SupportsTLS reports whether protocol k can use TLS to the upstream, and so has ssl_* directives such as
// proxy_ssl_verify.
func (k UpstreamKind) SupportsTLS() bool { return k.Scheme(true) != "" }

// IsCGI reports whether requests are sent as CGI parameters instead of HTTP headers.
func (k UpstreamKind) IsCGI() bool { return k == KindFastCGI || k == KindUWSGI || k == KindSCGI }

// settingsIn returns block s's writable settings for protocol k, such as its proxy_* or grpc_* settings.
func (k UpstreamKind) settingsIn(s *blockScope) *ProxySettings {
	switch k {
	case KindHTTP:
		return copyOnWrite(&s.protocols.ProxySettings, s.inheritedProtocols.ProxySettings)
	case KindGRPC:
		return copyOnWrite(&s.protocols.GRPCSettings, s.inheritedProtocols.GRPCSettings)
	case KindTunnel:
		return tunnelSettings(s)
	}
	return cgiSettings(s, k)
}

// setPass parses an address without a URI, as in grpc_pass or fastcgi_pass. The port is required unless the address
// names an upstream block.
func (k UpstreamKind) setPass(s *blockScope, d *Directive) error {
	p := &ProxyPass{Pos: d.Pos, URL: d.argText(0), Kind: k}
	if k.IsCGI() {
		p.UpstreamSettings = k.settingsIn(s)
	}
	s.location.copyContentHandler(&Location{Proxy: p})
	p.Vars = hasVars(p.URL.Value)
	if p.Vars {
		return nil
	}
	address := p.URL.Value
	if k.SupportsTLS() {
		if rest, ok := cutPrefixFold(address, k.Scheme(false)); ok {
			address = rest
		} else if rest, ok := cutPrefixFold(address, k.Scheme(true)); ok {
			address = rest
			p.TLS = true
		}
	}
	return p.setAddress(d, address)
}

// isUsedByAnyLocation reports whether any location passes requests to an upstream of this kind.
func (k UpstreamKind) isUsedByAnyLocation(b *builder) bool {
	return slices.ContainsFunc(b.allLocations(), func(l *Location) bool { return l.Proxy != nil && l.Proxy.Kind == k })
}

// isUsedWithTLS is like isUsed, but counts only locations that may use TLS.
func (k UpstreamKind) isUsedWithTLS(b *builder) bool {
	return slices.ContainsFunc(b.proxyPasses(), func(p *ProxyPass) bool { return p.Kind == k && p.MayUseTLS() })
}
