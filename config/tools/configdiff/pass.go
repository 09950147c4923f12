package configdiff

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// comparePasses compares the arguments of proxy_pass or its equivalent, and the headers that are sent, for locations with one protocol.
func (c *comparison) comparePasses(a, b *config.Location) []Change {
	headers := c.compareRequestHeaders(a, b)
	before := c.before.pass(a)
	after := c.after.pass(b)
	// The name of an upstream reaches the backend as $proxy_host. It matters if it is a host name, or if TLS uses it.
	isHostName := strings.Contains(a.Proxy.Host+b.Proxy.Host, ".") && sendsProxyHost(a) && sendsProxyHost(b)
	if isHostName || (c.usesNameForTLS(a) && c.usesNameForTLS(b)) {
		before.id += " " + ascii.ToLower(a.Proxy.Host)
		after.id += " " + ascii.ToLower(b.Proxy.Host)
	}
	if before.id == after.id {
		return headers
	}
	if !c.onlySpellsServerDifferently(a, b) {
		return append(inCategory(c.compareValues(b.Proxy.Kind.DirectiveName("pass"), []value{before}, []value{after}), Routing), headers...)
	}
	if hostHeader(a) == hostHeader(b) {
		headers = slices.DeleteFunc(slices.Clone(headers), func(h Change) bool { return strings.HasSuffix(ascii.ToLower(h.Setting), " host") })
	}
	if rewritesOwnRedirects(a) != rewritesOwnRedirects(b) && a.Proxy.HostHeader != b.Proxy.HostHeader {
		change := Change{Category: ResponseHeaders, Setting: "proxy_redirect default", Before: before.text, After: after.text}
		return append(slices.Clip(headers), change)
	}
	return headers
}

// pass returns the argument of proxy_pass or its equivalent.
func (s *side) pass(l *config.Location) value {
	p := l.Proxy
	return join(" ", s.address(p.URL.Value), flag("for "+quote(p.Prefix), p.HasURI && p.Prefix != ""))
}

func (c *comparison) usesNameForTLS(l *config.Location) bool {
	tls := l.UpstreamSettings().TLS
	return (c.isStream || l.Proxy.MayUseTLS()) && (tls.ServerName || tls.Verify) && tls.Name.IsZero()
}

func sendsProxyHost(l *config.Location) bool {
	return !l.Proxy.Kind.IsCGI() && strings.Contains(hostSetting(l), "proxy_host")
}

func hostSetting(l *config.Location) string {
	for _, h := range l.UpstreamSettings().SetHeaders {
		if ascii.EqualFold(h.Name, "Host") {
			return h.Value.Value
		}
	}
	return "$proxy_host"
}

// hostHeader returns the Host header with the value of $proxy_host.
func hostHeader(l *config.Location) string {
	return strings.NewReplacer("$proxy_host", l.Proxy.HostHeader, "${proxy_host}", l.Proxy.HostHeader).Replace(hostSetting(l))
}

// rewritesOwnRedirects reports whether "proxy_redirect default" applies to the redirects that a backend builds from the Host header.
func rewritesOwnRedirects(l *config.Location) bool {
	ps := l.UpstreamSettings()
	hasDefault := len(ps.Redirects) == 0 || slices.ContainsFunc(ps.Redirects, func(r config.ProxyRedirect) bool { return r.Default })
	return l.Proxy.Kind == config.KindHTTP && !ps.RedirectOff && hasDefault && hostHeader(l) == l.Proxy.HostHeader
}

// onlySpellsServerDifferently reports whether two locations pass requests to the same single server, and its name has no effect.
func (c *comparison) onlySpellsServerDifferently(a, b *config.Location) bool {
	address := c.before.singleServer(a.Proxy)
	if address == "" || address != c.after.singleServer(b.Proxy) || a.Proxy.TLS != b.Proxy.TLS {
		return false
	}
	if a.Proxy.URI != b.Proxy.URI || (a.Proxy.HasURI && a.Proxy.Prefix != b.Proxy.Prefix) {
		return false
	}
	sendsHost := !c.isStream && !a.Proxy.Kind.IsCGI()
	if sendsHost && hostHeader(a) != hostHeader(b) && (sendsProxyHost(a) || sendsProxyHost(b)) {
		return false
	}
	return !c.usesNameForTLS(a) && !c.usesNameForTLS(b) && !c.before.usesBackendName(a) && !c.after.usesBackendName(b)
}

// usesBackendName reports whether a setting, such as the default cache key, depends on how proxy_pass names the backend.
func (s *side) usesBackendName(l *config.Location) bool {
	if l.Proxy.Kind == config.KindHTTP && l.ProxySettings.Cache.Zone.IsZero() { // the key has no effect
		l = new(*l)
		l.ProxySettings = new(*l.ProxySettings)
		l.ProxySettings.Cache.Key = config.Text{}
	}
	return s.usesVariable(l, "proxy_host ", "proxy_port ")
}

// singleServer returns the address to which p leads, unless that takes variables, or an upstream that is more than this address.
func (s *side) singleServer(p *config.ProxyPass) string {
	addressOf := func(unix, host string, port uint16) string {
		if unix != "" {
			return "unix:" + unix
		}
		return fmt.Sprint(ascii.ToLower(strings.Trim(host, "[]")), " ", port)
	}
	u := s.upstreams[ascii.ToLower(p.Host)]
	switch {
	case p.Vars:
		return ""
	case u == nil:
		return addressOf(p.Unix, p.Host, p.Port)
	case len(u.Servers) != 1:
		return ""
	}
	server := u.Servers[0]
	plain := &config.Upstream{
		Stream:    u.Stream,
		Keepalive: config.DefaultKeepalive(),
		Servers: []config.UpstreamServer{{
			Address: server.Address, Port: server.Port, PortSet: server.PortSet, Unix: server.Unix, ServerParams: config.DefaultServerParams(),
		}},
		// These have no effect on one server with a fixed address.
		ZoneSize:          u.ZoneSize,
		Resolver:          u.Resolver,
		ResolverTimeout:   u.ResolverTimeout,
		StickyAcceptNginx: u.StickyAcceptNginx,
	}
	defaults := settings{}
	s.addUpstream(defaults, plain)
	if hashSettings(defaults) != s.upstream(u.Name).id {
		return ""
	}
	return addressOf(server.Unix, server.Host, server.Port)
}
