package ingress

import (
	"cmp"
	"slices"

	"github.com/weir-lb/weir/discovery/kube"
)

// Affinity and balancing belong to the port of a Service, so the annotations of one Ingress reach the routes of others to that port.
// All of those are in the Service's namespace.

type portKey struct {
	service kube.Ref
	port    kube.PortRef
}

func (b *backend) key() portKey { return portKey{service: b.service, port: b.port} }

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
