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
	var implied []location
	for _, r := range routes {
		own, other := keysOf(r, isRegexMode)
		if other.pattern != "" {
			implied = append(implied, location{other, r})
		}
		switch {
		case !taken[own] && !isHelperLocation(r.path):
			taken[own] = true
			owners[own] = r.owner
			list = append(list, location{own, r})
		case owners[own] != r.owner && !r.isFallback:
			m.report(r.owner, r.subject(), Warning, "an older Ingress or a server-snippet has this path")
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
		url += ":" + strconv.Itoa(m.HTTPSPort)
	}
	uri := "$k8s_uri_without_slash"
	if in.values["preserve-trailing-slash"].isTrue() {
		uri = "$request_uri"
	}
	if cause.pos == defaultsPos {
		cause.pos = in.pos
	}
	return httpsRedirect{url: url + uri, pos: cause.pos}
}

func (m *merger) redirectDirectives(to httpsRedirect) (list directives) {
	if to.url != "" {
		list.addIf(to.pos, one(to.pos, "return", m.values["http-redirect-code"].text, to.url), m.scheme(), "=", "http")
	}
	return list
}

// serverContext is what the locations of a server have in common.
type serverContext struct {
	*host
	hasTLS          bool
	redirectsItself bool // the server redirects to HTTPS, so its locations need not
	clientCert      clientCertPolicy
	variables       variableSet
	authLocations   definitions
}

// locationContent returns the directives of a route's locations.
func (m *merger) locationContent(c *serverContext, r *route) directives {
	in := r.owner
	if r.isClosed {
		return one(in.pos, "return", "503")
	}
	list := (c.variables | in.variables).assignments(r)
	redirect := m.httpsRedirectOf(r, c.hasTLS)
	if !c.redirectsItself {
		list.append(m.redirectDirectives(redirect)...)
	}
	list.append(in.common...)
	if !m.isListed("no-auth-locations", r.path) {
		list.append(c.clientCert.check...)
		list.append(in.authRequest.directives(c, r)...)
		list.append(in.auth...)
	}
	selection, pass := m.passDirectives(c, r, redirect.url != "" && c.hasTLS)
	list.append(selection...)
	list.append(in.cors...)
	list.append(in.snippet...)
	if target := in.values.first("temporal-redirect", "permanent-redirect"); target.isSet() {
		list.add(target.pos, "return", in.get(target.name+"-code").text, target.text)
		return list
	}
	extra := slices.Concat(c.clientCert.headers, in.headers)
	if r.isRewritten {
		target := in.values["rewrite-target"]
		list.add(target.pos, "rewrite", "(?i)"+r.pattern, target.text, "break")
		if v := in.values["x-forwarded-prefix"]; v.isSet() {
			extra.set(v.pos, "X-Forwarded-Prefix", v.text)
		}
	}
	list.append(in.headerDirectives(extra)...)
	return append(list, pass...)
}

// passDirectives returns the directives that select the upstream of a route, which must precede a rewrite, and those that use it.
func (m *merger) passDirectives(c *serverContext, r *route, isSecure bool) (selection, pass directives) {
	p := r.owner.protocol
	u := upstreamOf(r, r, isSecure)
	m.definitions.add(u.definitions...)
	canary := c.canaries[r]
	if canary == nil {
		if u.isExternal {
			return one(p.pos, "set", upstreamVariable, u.address), passToVariable(p, true)
		}
		return nil, u.pass(p)
	}
	candidate := upstreamOf(canary, r, isSecure)
	selection, needed := selectCanary(r, canary, u, candidate, isSecure)
	m.definitions.add(slices.Concat(candidate.definitions, needed)...)
	return selection, passToVariable(p, u.isExternal || candidate.isExternal)
}

// notFoundContent returns the directives for the requests that match no path.
func (m *merger) notFoundContent() directives {
	if m.defaultBackend == nil {
		return one(defaultsPos, "return", "404")
	}
	u := m.plainUpstream(m.defaultBackend)
	m.definitions.add(u.definitions...)
	return u.pass(protocol{prefix: "proxy", scheme: "http://", pos: defaultsPos})
}
