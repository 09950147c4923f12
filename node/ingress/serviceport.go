package ingress

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/discovery/kube"
)

// Affinity and balancing belong to the port of a Service, so the annotations of one Ingress reach the routes of others to that port.
// All of those are in the Service's namespace.

type portKey struct {
	service kube.Ref
	port    kube.PortRef
}

func (b *backend) key() portKey { return portKey{service: b.service, port: b.port} }

// affinityGroup holds the routes to a port that honor the same cookie. They need one upstream, because an encrypted cookie is valid
// for no other.
type affinityGroup struct {
	leader             *route        // names the upstream: the shortest path of the oldest Ingress
	cookie             *stickyCookie // of the leader
	healthCheck        directives
	hasNoEndpointsPage bool // true of at least one route
}

// groupByPort fills routesByPort and affinityGroups.
func (m *merger) groupByPort() {
	m.routesByPort = map[portKey][]*route{}
	m.affinityGroups = map[*route]*affinityGroup{}
	for _, h := range m.hosts {
		for _, r := range h.routes {
			if !r.isClosed && !r.isImplied {
				m.routesByPort[r.backend.key()] = append(m.routesByPort[r.backend.key()], r)
			}
		}
	}
	for _, routes := range m.routesByPort {
		slices.SortStableFunc(routes, func(a, b *route) int { return cmp.Or(a.owner.compare(b.owner), cmp.Compare(len(a.path), len(b.path))) })
		if slices.ContainsFunc(routes, func(r *route) bool { return r.owner.values["affinity"].isSet() }) {
			m.groupByCookie(routes)
		}
	}
}

// groupByCookie groups the routes to one port. One without affinity joins the oldest group of its host, or else the oldest of all.
func (m *merger) groupByCookie(routes []*route) {
	var oldest *affinityGroup
	byCookie := map[string]*affinityGroup{}
	byHost := map[string]*affinityGroup{}
	for _, r := range routes {
		cookie := m.cookieOf(r, r)
		if cookie == nil {
			continue
		}
		key := strings.Join(cookie.args(), " ")
		g := cmp.Or(byCookie[key], &affinityGroup{leader: r, cookie: cookie})
		byCookie[key] = g
		byHost[r.host] = cmp.Or(byHost[r.host], g)
		oldest = cmp.Or(oldest, g)
		m.joinAffinityGroup(r, g)
	}
	for _, r := range routes {
		switch own := r.owner.values; {
		case m.affinityGroups[r] != nil:
			if len(byCookie) > 1 {
				m.report(r.owner, r.backend.subject(), Different, "each Ingress for this port keeps its own cookie, instead of that of the newest")
			}
		case own["upstream-hash-by"].isSet() || own["service-upstream"].isTrue():
			m.report(r.owner, r.backend.subject(), Different, "this Ingress selects the pod itself, in spite of the affinity of %s", oldest.leader.owner.pos)
		default:
			m.joinAffinityGroup(r, cmp.Or(byHost[r.host], oldest))
		}
	}
}

func (m *merger) joinAffinityGroup(r *route, g *affinityGroup) {
	m.affinityGroups[r] = g
	g.hasNoEndpointsPage = g.hasNoEndpointsPage || r.owner.hasNoEndpointsPage
	if g.healthCheck == nil {
		g.healthCheck = r.owner.healthCheck(r)
	}
}

// cookieOf returns the cookie that a route sets, or nil. primary is the route itself, unless it is a canary.
func (m *merger) cookieOf(r, primary *route) *stickyCookie {
	if !r.owner.values["affinity"].isSet() {
		return nil
	}
	hasTLS := m.hasTLS(m.hostsByName[primary.host])
	return stickyCookieOf(r, primary, hasTLS && m.httpsRedirectOf(primary, hasTLS).url != "")
}

// balancingAnnotations select the pod for a request.
var balancingAnnotations = []string{"upstream-hash-by", "load-balance", "service-upstream"}

// balancerOf returns the Ingress whose balancingAnnotations apply to a route: its own if that has any, or else the oldest for the port.
func (m *merger) balancerOf(r *route) *ingress {
	in := r.owner
	oldest := m.routesByPort[r.backend.key()][0].owner
	if !in.values.first(balancingAnnotations...).isSet() {
		return oldest
	}
	if slices.ContainsFunc(balancingAnnotations, func(name string) bool { return in.get(name).text != oldest.get(name).text }) {
		m.report(in, r.subject(), Different, "this Ingress keeps its own balancing, instead of that of the older %s", oldest.pos)
	}
	return in
}
