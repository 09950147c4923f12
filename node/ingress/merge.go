package ingress

import "cmp"

// host is a virtual server: what all Ingresses say about one host name.
type host struct {
	name      string     // empty for the default server
	ingresses []*ingress // those that are not canaries, by precedence
	routes    []*route
	canaries  map[*route]*route // by the route that each is attached to

	routesByPath map[pathKey]*route // built for the first canary
	aliases      []string           // as server_name takes them
	regexAliases []string
	locations    []location
	servers      []string // the first name of each of its server blocks
}

// first returns the first Ingress that has a usable annotation, and its value. Such annotations apply to the whole host.
func (h *host) first(name string) (*ingress, value) {
	for _, in := range h.ingresses {
		if v := in.values[name]; v.isSet() && !v.isFalse() && !in.hasLost(name) {
			return in, v
		}
	}
	return nil, value{}
}

// merger combines Ingresses into the blocks of a configuration.
type merger struct {
	*settings
	lookup      *lookup
	hosts       []*host // the default server, and then by their first Ingress
	hostsByName map[string]*host
	findings    map[*ingress]*findings // about conflicts between Ingresses

	namespaceByName    map[string]string // the owners of host names, with ExclusiveHosts
	namespaceByDomain  map[string]string // the same for all names below a wildcard alias
	hasReservedAliases map[*ingress]bool

	routesByPort   map[portKey][]*route // the open ones, by precedence
	affinityGroups map[*route]*affinityGroup
	canariesByPort map[portKey][]*route // by the port of the primary route: one for each port of a canary that keeps its clients

	definitions  definitions
	files        map[string][]byte
	certificates map[string]certificateRequest // by ID
}

func newMerger(s *settings, l *lookup, sorted []*ingress) *merger {
	m := &merger{
		settings:           s,
		lookup:             l,
		hostsByName:        map[string]*host{},
		namespaceByName:    map[string]string{},
		namespaceByDomain:  map[string]string{},
		hasReservedAliases: map[*ingress]bool{},
		findings:           map[*ingress]*findings{},
		files:              map[string][]byte{},
		certificates:       map[string]certificateRequest{},
	}
	m.host("")
	for _, in := range sorted {
		if !in.isCanary() {
			m.addIngress(in)
		}
	}
	for _, h := range m.hosts {
		m.closeUnprotectedRoutes(h)
		m.addFallback(h)
		m.limitInheritance(h)
	}
	m.groupByPort()
	for _, in := range sorted {
		if in.isCanary() && !in.isClosed {
			m.attachCanary(in)
		}
	}
	m.groupCanariesByPort()
	m.reportMergeDifferences()
	return m
}

func (m *merger) report(in *ingress, subject string, outcome Outcome, format string, args ...any) {
	if m.findings[in] == nil {
		m.findings[in] = &findings{}
	}
	m.findings[in].add(subject, outcome, format, args...)
}

func (m *merger) host(name string) *host {
	if m.hostsByName[name] == nil {
		m.hostsByName[name] = &host{name: name}
		m.hosts = append(m.hosts, m.hostsByName[name])
	}
	return m.hostsByName[name]
}

func (m *merger) addIngress(in *ingress) {
	for _, name := range in.hosts {
		if !m.mayUse(name, in) {
			continue
		}
		if h := m.host(name); !h.endsWith(in) {
			h.ingresses = append(h.ingresses, in)
			m.reserveNames(h, in)
		}
	}
	for _, r := range in.routes {
		h := m.hostsByName[r.host]
		switch {
		case h == nil || !h.endsWith(in):
		case in.isClosed:
			h.routes = append(h.routes, r.closed())
		default:
			h.routes = append(h.routes, r)
		}
	}
}

func (h *host) endsWith(in *ingress) bool {
	return len(h.ingresses) > 0 && h.ingresses[len(h.ingresses)-1] == in
}

func (m *merger) attachCanary(in *ingress) {
	routes := in.routes
	if in.fallback != nil && len(routes) == 0 {
		routes = []*route{in.fallback}
	}
	for _, r := range routes {
		h := cmp.Or(m.hostsByName[r.host], &host{})
		primary := h.primaryOf(r)
		switch {
		case r.isClosed || !m.mayUse(r.host, in):
		case primary == nil:
			m.report(in, r.subject(), Warning, "no other Ingress has this host and path")
		case r.backend.isSamePort(primary.backend) && !primary.owner.isStandIn: // Argo Rollouts and Flagger copy all paths
			m.report(in, r.subject(), Supported, "it has the backend of the other Ingress, so the canary does not apply to it")
		case h.canaries[primary] != nil:
			m.report(in, r.subject(), Warning, "the path has an older canary")
		case h.canaries == nil:
			h.canaries = map[*route]*route{primary: r}
		default:
			h.canaries[primary] = r
		}
	}
}
