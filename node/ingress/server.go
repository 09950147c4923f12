package ingress

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
)

// listenDirectives returns the listen directives for a port on all addresses.
func listenDirectives(port int, params ...string) (list directives) {
	for _, address := range []string{"", "[::]:"} {
		list.add(defaultsPos, "listen", append([]string{address + strconv.Itoa(port)}, params...)...)
	}
	return list
}

func (s *settings) internalHTTPSAddress() string {
	return "127.0.0.1:" + strconv.Itoa(s.InternalHTTPSPort)
}

func (s *settings) clientPorts(params ...string) directives {
	public := slices.Clone(params)
	if s.values["use-proxy-protocol"].isTrue() {
		public = append(public, "proxy_protocol")
	}
	list := listenDirectives(s.HTTPPort, public...)
	if s.SSLPassthrough {
		list.add(defaultsPos, "listen", append([]string{s.internalHTTPSAddress(), "ssl"}, params...)...)
		return list
	}
	return append(list, listenDirectives(s.HTTPSPort, append(public, "ssl")...)...)
}

// serverName returns the argument of server_name. Unlike nginx's wildcard, that of an Ingress matches exactly one label.
func serverName(host string) string {
	if parent, ok := strings.CutPrefix(host, "*"); ok {
		return `~^[^.]+` + regexp.QuoteMeta(parent) + "$"
	}
	if host == "" {
		return "_"
	}
	return host
}

// buildServers returns the server blocks of all hosts.
func (m *merger) buildServers() (list directives) {
	ports := m.clientPorts()
	m.assignAliases()
	if m.values[snippetProxyKey].isTrue() {
		m.definitions.add(declareVariable(emptyVariable))
	}
	// Regular expressions are tried in the order of their servers, so those of aliases follow those of wildcard hosts.
	var withRegexAliases []*host
	for _, h := range m.hosts {
		if len(h.regexAliases) > 0 {
			withRegexAliases = append(withRegexAliases, h)
		}
		if len(h.regexAliases) == 0 || h.isWildcard() {
			list.append(m.server(h, ports, h.aliases)...)
		}
		if in, name, v := h.wwwRedirectSource(); in != nil && m.claimName(&host{}, name, in, v) {
			list.addBlock(v.pos, slices.Concat(ports, m.wwwRedirect(h, name, v.pos)), "server")
		}
	}
	slices.SortStableFunc(withRegexAliases, func(a, b *host) int {
		first, _ := a.first("server-alias")
		second, _ := b.first("server-alias")
		return first.compare(second)
	})
	for _, h := range withRegexAliases {
		names := h.regexAliases
		if !h.isWildcard() {
			names = slices.Concat(h.aliases, names)
		}
		list.append(m.server(h, ports, names)...)
	}
	return list
}

func (m *merger) server(h *host, ports directives, aliases []string) (list directives) {
	names := append([]string{serverName(h.name)}, aliases...)
	h.servers = append(h.servers, names[0])
	at := defaultsPos
	if len(h.ingresses) > 0 {
		at = h.ingresses[0].pos
	}
	if h.name == "" {
		ports = m.clientPorts("default_server")
	}
	list.addBlock(at, slices.Concat(ports, one(at, "server_name", names...), m.serverContent(h, at)), "server")
	return list
}

func (m *merger) wwwRedirect(h *host, name string, at config.Pos) directives {
	list := one(at, "server_name", name)
	list.append(m.certificateDirectives(h, name, at)...)
	list.add(at, "return", m.values["http-redirect-code"].text, m.scheme()+"://"+h.name+"$request_uri")
	return list
}

func (m *merger) serverContent(h *host, at config.Pos) directives {
	list := m.certificateDirectives(h, h.name, at)
	if _, v := h.first("ssl-ciphers"); v.isSet() {
		list.add(v.pos, "ssl_ciphers", v.text)
	}
	c := &serverContext{host: h, hasTLS: m.hasTLS(h), variables: m.variables}
	if in, v := h.first("auth-tls-secret"); in != nil {
		c.clientCert = in.clientCert
		m.reportShadowed(h, in, v)
		list.append(c.clientCert.server...)
	}
	snippet := withoutRequestHeaders(m.serverSnippet)
	if loser := h.loserOf("server-snippet"); loser != nil {
		taken := locationsIn(snippet)
		isTaken := func(d *config.Directive) bool { return taken[literalKey(d)] }
		snippet = slices.Concat(snippet, slices.DeleteFunc(slices.Clone(loser.snippetScope.locations), isTaken))
	} else if in, v := h.first("server-snippet"); in != nil {
		snippet = slices.Concat(snippet, in.serverSnippet)
		c.variables |= in.variables
		m.definitions.add(in.networkLists...)
		m.reportShadowed(h, in, v)
	}
	list.append(m.subdomainAssignment(h)...)
	list.append(c.clientCert.protectLocations(snippet)...)
	c.hasSnippet = len(snippet) > 0
	if v := m.values["use-port-in-redirects"]; v.isTrue() && m.hidesPodPorts() && !snippet.has("port_in_redirect") {
		list.add(v.pos, "port_in_redirect", "off")
	}
	if in, v := h.first("app-root"); v.isSet() {
		m.reportShadowed(h, in, v)
		list.addIf(v.pos, one(v.pos, "return", "302", m.scheme()+"://$http_host"+v.text), "$uri", "=", "/")
	}
	// One redirect for the whole server takes half the memory and reload time of one for each location.
	if redirect, isCommon := m.commonRedirect(c); isCommon && len(snippet) == 0 {
		c.redirectsItself = true
		list.append(m.redirectDirectives(redirect, nil)...)
	}
	return append(list, m.locations(c, at, locationsIn(snippet))...)
}

// reportShadowed warns the other Ingresses of a host that have an annotation which only the first can set.
func (m *merger) reportShadowed(h *host, first *ingress, v value) {
	for _, in := range h.ingresses {
		if other := in.values[v.name]; in != first && other.isSet() && other.text != v.text && !in.isClosed {
			m.report(in, v.name, Warning, "the host %s has the value of an older Ingress", serverName(h.name))
		}
	}
}

// commonRedirect returns the redirect to HTTPS of the first route, and whether all have the same.
func (m *merger) commonRedirect(c *serverContext) (first httpsRedirect, isCommon bool) {
	if len(c.routes) == 0 || c.name == "" {
		return first, false
	}
	first = m.httpsRedirectOf(c.routes[0], c.hasTLS)
	return first, !slices.ContainsFunc(c.routes, func(r *route) bool {
		return r.owner.affectsRedirect() || m.httpsRedirectOf(r, c.hasTLS).url != first.url
	})
}

// locationsIn returns the locations with literal paths that a snippet defines.
func locationsIn(snippet directives) map[locationKey]bool {
	taken := map[locationKey]bool{}
	for _, d := range snippet {
		if d.Name == "location" {
			taken[literalKey(d)] = true
		}
	}
	return taken
}

// literalKey returns the key of a location directive, as if its path were literal.
func literalKey(d *config.Directive) locationKey {
	text := strings.Join(d.Args, "")
	if path, isExact := strings.CutPrefix(text, "="); isExact {
		return locationKey{modifier: "=", pattern: path}
	}
	return locationKey{pattern: strings.TrimPrefix(text, "^~")}
}

func (m *merger) locations(c *serverContext, at config.Pos, taken map[locationKey]bool) (list directives) {
	health := locationKey{modifier: "=", pattern: readinessPath}
	if c.name == "" && !taken[health] && !m.yieldsReadinessPath(c.host) { // for a cloud's load balancer
		taken[health] = true
		list.addBlock(defaultsPos, append(one(defaultsPos, "ready"), one(defaultsPos, "access_log", "off")...), "location", health.args()...)
	}
	contents := map[*route]directives{}
	c.locations = m.locationsOf(c.host, taken)
	for _, l := range c.locations {
		if contents[l.route] == nil {
			contents[l.route] = m.locationContent(c, l.route)
		}
		list.addBlock(l.route.owner.pos, contents[l.route], "location", l.args()...)
	}
	if root := (locationKey{pattern: "/"}); !taken[root] {
		list.addBlock(at, m.notFoundContent(), "location", root.args()...)
	}
	list.append(c.helpers.content...)
	for _, in := range c.ingresses {
		if !in.isClosed {
			list.append(in.helpers...)
			m.definitions.add(in.definitions...)
			m.definitions.add(in.networkLists...)
		}
		if !in.isStripped {
			maps.Copy(m.files, in.files)
		}
	}
	return list
}

// yieldsReadinessPath reports whether an open route of the default server names the path of the readiness probe.
func (m *merger) yieldsReadinessPath(h *host) bool {
	var broader []*route
	for _, r := range h.routes {
		matches := r.path == readinessPath
		if r.isRegex && !isLargeRegex(r.pattern) {
			matches, _ = regexp.MatchString("(?i)^"+r.pattern, readinessPath) // the controller keeps the path if that is unknown
		}
		switch {
		case !matches || r.isClosed:
		case strings.Contains(r.path, readinessPath[1:]):
			return true
		default:
			broader = append(broader, r)
		}
	}
	for _, r := range broader {
		m.report(r.owner, r.subject(), Different, "the controller still answers %s, unless a path names it", readinessPath)
	}
	return false
}
