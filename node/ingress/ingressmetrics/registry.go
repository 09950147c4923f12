// Package ingressmetrics counts the requests of Ingresses with the labels and histograms of ingress-nginx.
//
// A Registry maps the locations of a configuration to counters that outlive it (registry.go). A request takes the lock of its Ingress,
// and adds to one label set (record.go, labelset.go). It allocates only to create or widen that set, and quota.go bounds their number.
// A scrape copies the sets of one path at a time (collect.go).
package ingressmetrics

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Host describes a virtual server.
type Host struct {
	ServerName string // its first name in the configuration
	Name       string // as an Ingress has it, or DefaultHost
	Aliases    []string
	Routes     []Route
	Unmatched  Route // for all other locations
}

// DefaultHost is the Name of the default server.
const DefaultHost = "_"

// Route describes a location.
type Route struct {
	Location string // as in stats.Key
	Labels

	primary, canary *pathSeries
}

// Labels holds the labels that the configuration determines, other than the host.
type Labels struct {
	Namespace, Ingress, Service, Path string
	Canary                            string // only for the requests that went there
}

// maxPathLength limits a label that a scrape repeats in each line.
const maxPathLength = 256

// pathSeries holds the label sets that have the same Labels. The lock of its Ingress protects sets and isRemoved.
type pathSeries struct {
	Labels
	ingress   *ingressSeries
	sets      []*labelSet // sorted by key
	isRemoved bool
	version   uint32 // of the last Prepare that used it
}

// ingressSeries is what the paths of an Ingress have in common.
type ingressSeries struct {
	mu    sync.Mutex
	quota quota
	// overflow counts the requests for which the quota has no label set: those of the primary backends, and those of canaries.
	overflow [2]*pathSeries
	version  uint32
}

type ingressKey struct{ namespace, name string }

// routeTable is an immutable index of hosts by their ServerName.
type routeTable struct {
	active   map[string]*Host
	prepared map[string]*Host // of a configuration that may already be serving
}

// Registry holds the request metrics of a controller. It is safe for concurrent use.
type Registry struct {
	options    Options
	histograms []Histogram
	numBuckets int // of all histograms
	pool       pool
	table      atomic.Pointer[routeTable]

	mu         sync.Mutex // no request takes it
	version    uint32
	paths      map[Labels]*pathSeries
	ingresses  map[ingressKey]*ingressSeries
	namespaces map[string]*namespaceUsage
}

// New returns a Registry without hosts.
func New(o Options) *Registry {
	m := &Registry{
		options:    o,
		paths:      map[Labels]*pathSeries{},
		ingresses:  map[ingressKey]*ingressSeries{},
		namespaces: map[string]*namespaceUsage{},
	}
	m.histograms, m.numBuckets = newHistograms(&o)
	m.pool.size = int64(o.SharedLabelSets)
	m.table.Store(&routeTable{})
	return m
}

// Prepare adds the hosts of a configuration that is about to be loaded, so that its first requests are counted. It keeps and modifies
// hosts.
func (m *Registry) Prepare(hosts []Host) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.version++
	byName := make(map[string]*Host, len(hosts))
	for i := range hosts {
		h := &hosts[i]
		byName[h.ServerName] = h
		slices.Sort(h.Aliases)
		slices.SortFunc(h.Routes, func(a, b Route) int { return strings.Compare(a.Location, b.Location) })
		for j := range h.Routes {
			m.bind(&h.Routes[j])
		}
		m.bind(&h.Unmatched)
	}
	m.table.Store(&routeTable{active: m.table.Load().active, prepared: byName})
}

func (m *Registry) bind(r *Route) {
	labels := r.Labels
	labels.Path = strings.ToValidUTF8(labels.Path[:min(len(labels.Path), maxPathLength)], "")
	if labels.Canary != "" {
		r.canary = m.usePath(labels)
	}
	labels.Canary = ""
	r.primary = m.usePath(labels)
}

func (m *Registry) usePath(labels Labels) *pathSeries {
	p := m.paths[labels]
	if p == nil {
		p = &pathSeries{Labels: labels, ingress: m.ingressOf(labels)}
		m.paths[labels] = p
	}
	p.version = m.version
	p.ingress.version = m.version
	p.ingress.quota.namespace.version = m.version
	return p
}

func (m *Registry) ingressOf(labels Labels) *ingressSeries {
	key := ingressKey{namespace: labels.Namespace, name: labels.Ingress}
	if m.namespaces[key.namespace] == nil {
		m.namespaces[key.namespace] = &namespaceUsage{}
	}
	if m.ingresses[key] == nil {
		m.ingresses[key] = &ingressSeries{quota: quota{pool: &m.pool, namespace: m.namespaces[key.namespace]}}
	}
	return m.ingresses[key]
}

// Commit must follow Prepare once the configuration is in effect. It removes the series of the Ingresses, paths and hosts that are gone.
func (m *Registry) Commit() {
	m.mu.Lock()
	defer m.mu.Unlock()
	hosts := m.table.Load().prepared
	m.table.Store(&routeTable{active: hosts})
	for labels, p := range m.paths {
		isRemoved := p.version != m.version
		p.prune(isRemoved, hosts)
		if isRemoved {
			delete(m.paths, labels)
		}
	}
	maps.DeleteFunc(m.ingresses, func(_ ingressKey, in *ingressSeries) bool { return in.version != m.version })
	maps.DeleteFunc(m.namespaces, func(_ string, n *namespaceUsage) bool { return n.version != m.version })
}

// prune releases all label sets of a removed path, and otherwise those of removed hosts.
func (p *pathSeries) prune(isRemoved bool, hosts map[string]*Host) {
	p.ingress.mu.Lock()
	defer p.ingress.mu.Unlock()
	p.isRemoved = isRemoved
	p.sets = slices.DeleteFunc(p.sets, func(s *labelSet) bool {
		hasLostHost := s.host != "" && hosts[s.serverName] == nil
		if !isRemoved && !hasLostHost {
			return false
		}
		p.ingress.quota.release(s.isShared)
		return true
	})
}

// find returns the route of a location, or nil if the server belongs to no Ingress.
func (t *routeTable) find(serverName []byte, location string) (host *Host, route *Route) {
	for _, hosts := range [...]map[string]*Host{t.active, t.prepared} {
		h := hosts[string(serverName)]
		if h == nil {
			continue
		}
		i, found := slices.BinarySearchFunc(h.Routes, location, func(r Route, name string) int { return strings.Compare(r.Location, name) })
		if found {
			return h, &h.Routes[i]
		}
		host = h
		route = &h.Unmatched
	}
	return host, route
}
