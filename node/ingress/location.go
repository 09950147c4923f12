package ingress

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
)

// locationKey is the modifier and the pattern of a location.
type locationKey struct{ modifier, pattern string }

func (k locationKey) args() []string {
	if k.modifier == "" {
		return []string{k.pattern}
	}
	return []string{k.modifier, k.pattern}
}

type location struct {
	locationKey
	route *route
}

// keysOf returns the locations that a route claims. implied is one that an Exact path takes precedence over.
func keysOf(r *route, isRegexMode bool) (own, implied locationKey) {
	switch {
	case r.isFallback && r.path == "/":
		return locationKey{pattern: "/"}, implied
	case isRegexMode:
		return locationKey{modifier: "~*", pattern: "^" + r.pattern}, implied
	case r.isExact:
		return locationKey{modifier: "=", pattern: r.path}, implied
	case strings.HasSuffix(r.path, "/"):
		return locationKey{pattern: r.path}, implied
	}
	return locationKey{pattern: r.path + "/"}, locationKey{modifier: "=", pattern: r.path}
}

// locationsOf decides which route gets each location. taken holds those that the server has already.
func (m *merger) locationsOf(h *host, taken map[locationKey]bool) (list []location) {
	isRegexMode := slices.ContainsFunc(h.routes, func(r *route) bool { return r.isRegex })
	routes := slices.Clone(h.routes)
	slices.SortStableFunc(routes, func(a, b *route) int { return compareBools(a.isFallback, b.isFallback) })
	owners := map[locationKey]*ingress{}
	hasExact := map[string]bool{}
	for _, r := range routes {
		if r.isExact && isRegexMode {
			hasExact[r.path] = true
		}
	}
	var implied []location
	for _, r := range routes {
		own, other := keysOf(r, isRegexMode)
		isPlainPrefix := !r.isExact && !r.isRegex && !strings.HasSuffix(r.path, "/")
		if isPlainPrefix && hasExact[r.path] && !taken[own] { // it leaves the path itself to the newer Exact one
			own.pattern += "/"
		}
		if other.pattern != "" {
			implied = append(implied, location{other, r})
		}
		switch {
		case !taken[own] && !isHelperLocation(r.path):
			taken[own] = true
			owners[own] = r.owner
			list = append(list, location{own, r})
		case owners[own] == r.owner || r.isFallback:
		case owners[own] != nil:
			m.report(r.owner, r.subject(), Warning, "an older Ingress has this path")
		default:
			m.report(r.owner, r.subject(), Warning, "a server-snippet or the controller has this path")
		}
	}
	if isRegexMode {
		slices.SortStableFunc(list, func(a, b location) int {
			return cmp.Or(cmp.Compare(len(b.route.path), len(a.route.path)), strings.Compare(b.route.path, a.route.path))
		})
	}
	for _, l := range implied {
		if !taken[l.locationKey] && !isHelperLocation(l.pattern) {
			taken[l.locationKey] = true
			list = append(list, l)
		}
	}
	return list
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// httpsRedirect is the redirect of a route's HTTP requests. It is zero if there is none.
type httpsRedirect struct {
	url string
	pos config.Pos
}

func (m *merger) httpsRedirectOf(r *route, hasTLS bool) httpsRedirect {
	in := r.owner
	cause := in.get("force-ssl-redirect")
	if !cause.isTrue() && hasTLS {
		cause = in.get("ssl-redirect")
	}
	if !cause.isTrue() || m.isListed("no-tls-redirect-locations", r.path) {
		return httpsRedirect{}
	}
	url := "https://" + m.hostWithoutPort()
	if in.get("use-port-in-redirects").isTrue() {
		url += ":" + strconv.Itoa(cmp.Or(m.ServiceHTTPSPort, m.HTTPSPort))
	}
	uri := "$k8s_uri_without_slash"
	if in.get("preserve-trailing-slash").isTrue() {
		uri = "$request_uri"
	}
	if cause.pos == defaultsPos {
		cause.pos = in.pos
	}
	return httpsRedirect{url: url + uri, pos: cause.pos}
}

func (m *merger) redirectDirectives(to httpsRedirect, headers directives) (list directives) {
	if to.url != "" {
		list.addIf(to.pos, slices.Concat(headers, one(to.pos, "return", m.values["http-redirect-code"].text, to.url)), m.scheme(), "=", "http")
	}
	return list
}

// hidesPodPorts reports whether clients see other ports than those on which the controller listens.
func (o *Options) hidesPodPorts() bool {
	return o.ServiceHTTPSPort != 0 && o.ServiceHTTPSPort != o.HTTPSPort
}

// hidePodPort keeps a port that clients cannot reach out of redirects to a path.
func (in *ingress) hidePodPort() {
	if in.settings.hidesPodPorts() {
		in.common = in.common.filter(func(d *config.Directive) bool { return d.Name != "port_in_redirect" })
	}
}

// serverContext is what the locations of a server have in common.
type serverContext struct {
	*host
	hasTLS          bool
	redirectsItself bool // the server redirects to HTTPS, so its locations need not
	clientCert      clientCertPolicy
	variables       variableSet
	hasSnippet      bool
	helpers         definitions // internal and named locations
}

// locationContent returns the directives of a route's locations.
func (m *merger) locationContent(c *serverContext, r *route) directives {
	in := r.owner
	if r.isClosed {
		return one(in.pos, "return", "503")
	}
	list := (c.variables | in.variables).assignments(r)
	list.append(in.common...)
	if !r.isImplied || !in.values["default-backend"].isSet() {
		list.append(in.errorPages...)
	}
	if !m.isListed("no-auth-locations", r.path) {
		list.append(in.authRequest.directives(c, r)...)
		list.append(in.auth...)
	}
	selection, pass := m.passDirectives(c, r)
	list.append(selection...)
	list.append(m.rewriteDirectives(c, r)...)
	if pass == nil {
		return append(list, c.notFoundAfter(in, list)...)
	}
	extra := slices.Concat(c.clientCert.headers, in.headers)
	if v := in.values["x-forwarded-prefix"]; v.isSet() && r.isRewritten {
		extra.set(v.pos, "X-Forwarded-Prefix", v.text)
	}
	list.append(in.headerDirectives(extra)...)
	return append(list, pass.filter(func(d *config.Directive) bool { return !in.snippetPass.has(d.Name) })...)
}

// rewriteDirectives returns the directives whose order matters. The redirect to HTTPS comes as late as it can, so that preflight
// requests and other redirects are answered first, as in ingress-nginx.
func (m *merger) rewriteDirectives(c *serverContext, r *route) directives {
	in := r.owner
	var redirect directives
	if !c.redirectsItself {
		redirect = m.redirectDirectives(m.httpsRedirectOf(r, c.hasTLS), in.corsOnRedirect)
	}
	list := slices.Concat(in.cors, c.clientCert.protectLocations(in.snippet))
	if target := in.values.first("temporal-redirect", "permanent-redirect"); target.isSet() {
		list.add(target.pos, "return", in.get(target.name+"-code").text, target.text)
	} else if r.isRewritten {
		target := in.values["rewrite-target"]
		list.add(target.pos, "rewrite", "(?i)"+r.pattern, target.text, "break")
	}
	if len(c.clientCert.check) > 0 && !m.isListed("no-auth-locations", r.path) { // no HTTP request could pass it
		return slices.Concat(redirect, c.clientCert.check, list)
	}
	if i := slices.IndexFunc(list, endsRewriting); i >= 0 {
		return slices.Insert(list, i, redirect...)
	}
	return append(list, redirect...)
}

// endsRewriting reports whether a directive can skip those that follow it without answering the request.
func endsRewriting(d *config.Directive) bool {
	if d.Name == "rewrite" && len(d.Args) == 3 {
		return (d.Args[2] == "break" || d.Args[2] == "last") && !isURL(d.Args[1])
	}
	return d.Name == "break" || (d.Name == "if" && slices.ContainsFunc(d.Block, endsRewriting))
}

func isURL(text string) bool {
	return strings.HasPrefix(text, "http://") || strings.HasPrefix(text, "https://")
}

// affectsRedirect reports whether the Ingress has annotations that precede the redirect to HTTPS, or that apply to its response.
func (in *ingress) affectsRedirect() bool {
	v := in.values.first("enable-cors", "temporal-redirect", "permanent-redirect", "custom-headers", "enable-access-log")
	return v.isSet() || len(in.snippet) > 0 || isURL(in.values["rewrite-target"].text)
}

// passDirectives returns the directives that select the upstream of a route, which must precede a rewrite, and those that use it.
// Both are nil for an implied route without a default backend.
func (m *merger) passDirectives(c *serverContext, r *route) (selection, pass directives) {
	switch {
	case r.isImplied && m.defaultBackend == nil:
		return nil, nil
	case r.isImplied:
		return m.defaultUpstream().selectAndPass(plainHTTP)
	}
	in := r.owner
	spec := m.upstreamSpecOf(r)
	u := spec.build()
	m.definitions.add(u.definitions...)
	selection, pass = u.selectAndPass(in.protocol)
	canary := c.canaries[r]
	if canary != nil {
		candidate := m.canaryUpstream(canary, r, spec)
		var needed []definition
		selection, needed = m.selectCanary(r, canary, u, candidate)
		m.definitions.add(slices.Concat(candidate.definitions, needed)...)
		pass = passToVariable(in.protocol, u, candidate)
	}
	if byAffinity, needed := m.selectByAffinity(r, canary, spec); byAffinity != nil {
		m.definitions.add(needed...)
		if canary == nil {
			selection = chooseUpstream(in.pos, u.address, "")
			pass = passToVariable(in.protocol, u)
		}
		selection.append(byAffinity...)
	}
	if spec.hasNoEndpointsPage && !in.hasNoEndpointsPage {
		selection.append(c.unavailablePage(in)...)
	}
	return append(m.cookieOf(r, r).assignments(), selection...), pass
}
