package ingress

import (
	"cmp"
	"slices"
)

// A client with an affinity cookie stays with its pod on every route to the Service, whether that pod belongs to the Service itself or to
// one of its canaries.

// maxCanariesOfPort limits the canaries whose clients a route follows, so that the configuration does not grow with routes times canaries.
const maxCanariesOfPort = 8

// groupCanariesByPort fills canariesByPort.
func (m *merger) groupCanariesByPort() {
	m.canariesByPort = map[portKey][]*route{}
	for _, h := range m.hosts {
		for _, primary := range h.routes {
			if canary := h.canaries[primary]; canary != nil && m.keepsSide(canary, primary) && canary.backend.externalAddress == "" {
				port := primary.backend.key()
				m.canariesByPort[port] = append(m.canariesByPort[port], canary)
			}
		}
	}
	for port, all := range m.canariesByPort {
		slices.SortStableFunc(all, func(a, b *route) int { return a.owner.compare(b.owner) })
		var distinct []*route
		for _, canary := range all {
			if len(distinct) < maxCanariesOfPort && !slices.ContainsFunc(distinct, canary.hasPortOf) {
				distinct = append(distinct, canary)
			}
		}
		m.canariesByPort[port] = distinct
	}
}

func (r *route) hasPortOf(other *route) bool {
	return other != nil && r.backend.key() == other.backend.key()
}

// selectByAffinity returns the directives that send a request to the upstream with its pod. They follow all others that set
// upstreamVariable. own is the canary of r, or nil. Both results are nil if the cookie cannot change the upstream.
func (m *merger) selectByAffinity(r, own *route, stable upstreamSpec) (list directives, definitions []definition) {
	if stable.cookie == nil || r.backend.externalAddress != "" {
		return nil, nil
	}
	names := []string{stable.name()}
	var actions []directives
	follow := func(canary *route, logName string) {
		u := m.canaryUpstream(canary, r, stable)
		definitions = append(definitions, u.definitions...)
		names = append(names, u.address)
		actions = append(actions, chooseUpstream(canary.owner.pos, u.address, logName))
	}
	followsOwn := own != nil && m.keepsSide(own, r)
	if followsOwn && own.backend.externalAddress == "" {
		follow(own, own.backend.logName())
	}
	for _, other := range m.canariesByPort[r.backend.key()] {
		switch {
		case other.hasPortOf(own) || !m.isFreeFor(r.host, other.owner):
		case own == nil:
			follow(other, other.backend.logName())
		default: // the name would make the request count for the route's own canary
			follow(other, "")
		}
	}
	if len(actions) == 0 && !followsOwn {
		return nil, nil
	}
	at := cmp.Or(stable.cookie.pos, r.owner.pos)
	d := definition{name: "$k8s_affinity_" + shortHash(names...)}
	d.content.add(at, "sticky_upstream", append([]string{d.name}, names...)...)
	if followsOwn {
		list.addIf(at, chooseUpstream(at, names[0], ""), d.name, "=", names[0])
	}
	for i, action := range actions {
		list.addIf(at, action, d.name, "=", names[i+1])
	}
	return list, append(definitions, d)
}
