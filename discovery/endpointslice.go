package discovery

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/weir-lb/weir/config"
)

// Limits on the number of cached EndpointSlices, ports and endpoints together.
const (
	// maxEndpointSliceEntries is the limit for a single Service. It exceeds maxEndpointsPerService because an endpoint can be in
	// two slices, have two addresses, or not be ready.
	maxEndpointSliceEntries = 5 * maxEndpointsPerService
	// maxNamespaceEntries is the limit for a namespace. Kubernetes supports 150,000 pods in a cluster.
	maxNamespaceEntries = 1_000_000
)

var errNamespaceTooLarge = fmt.Errorf("the namespace has more than %d endpoints", maxNamespaceEntries)

// endpointSlice is an EndpointSlice of discovery.k8s.io/v1.
type endpointSlice struct {
	Metadata struct {
		Name, Namespace boundedString
		Labels          struct {
			Service boundedString `json:"kubernetes.io/service-name"`
		}
	}
	AddressType boundedString
	Ports       []slicePort
	Endpoints   []sliceEndpoint
}

type slicePort struct {
	Name boundedString
	Port int // 0 means all ports
}

type sliceEndpoint struct {
	Addresses  [1]boundedString // further addresses have no defined meaning
	Zone       boundedString
	TargetRef  struct{ Name boundedString } // the pod
	Conditions struct {
		Ready, Serving *bool // Kubernetes endpoint conditions; nil counts as true
		Terminating    bool
	}
}

// isUsable reports whether the endpoint is ready, or terminating but still serving.
func (e *sliceEndpoint) isUsable() bool {
	condition := e.Conditions.Ready
	if e.Conditions.Terminating {
		condition = e.Conditions.Serving
	}
	return e.Addresses[0] != "" && (condition == nil || *condition)
}

func (slice *endpointSlice) entries() int { return 1 + len(slice.Ports) + len(slice.Endpoints) }

// findPort returns the port with the given name or number, or the only port if want is empty. If the slice names no port, as
// for a headless Service without ports, any number is accepted.
func (slice *endpointSlice) findPort(want string) (int, error) {
	var known []string
	for _, p := range slice.Ports {
		if p.Port == 0 {
			continue
		}
		number := strconv.Itoa(p.Port)
		isOnlyPort := want == "" && len(slice.Ports) == 1
		isWanted := want != "" && (want == string(p.Name) || want == number)
		if isOnlyPort || isWanted {
			return p.Port, nil
		}
		known = append(known, cmp.Or(string(p.Name), number))
	}
	known = known[:min(len(known), 10)]
	slices.Sort(known)
	number, err := strconv.ParseUint(want, 10, 16)
	switch {
	case len(known) == 0 && err == nil && number > 0:
		return int(number), nil
	case len(known) == 0:
		return 0, errors.New(`the Service has no ports; set "port=" to a number`)
	case want == "":
		return 0, fmt.Errorf(`the Service has several ports %.32q; select one with "port="`, known)
	}
	return 0, fmt.Errorf("the Service has no port %q, only %.32q", want, known)
}

// endpointSliceCache is the local copy of the EndpointSlices of a namespace, or of one Service in it.
type endpointSliceCache struct {
	onlyService         string // empty for all Services
	byService           map[string]map[boundedString]*endpointSlice
	serviceOf           map[boundedString]string // by the name of the EndpointSlice
	entries, maxEntries int
	errFull             error
}

func newEndpointSliceCache(onlyService string) *endpointSliceCache {
	c := &endpointSliceCache{
		onlyService: onlyService,
		byService:   map[string]map[boundedString]*endpointSlice{},
		serviceOf:   map[boundedString]string{},
		maxEntries:  maxNamespaceEntries,
		errFull:     errNamespaceTooLarge,
	}
	if onlyService != "" {
		c.maxEntries = maxEndpointSliceEntries
		c.errFull = errTooManyEndpoints
	}
	return c
}

// covers reports whether the cache has all EndpointSlices of a Service.
func (c *endpointSliceCache) covers(service string) bool {
	return c.onlyService == "" || c.onlyService == service
}

func (c *endpointSliceCache) remove(name boundedString) {
	service, ok := c.serviceOf[name]
	if !ok {
		return
	}
	c.entries -= c.byService[service][name].entries()
	delete(c.serviceOf, name)
	delete(c.byService[service], name)
	if len(c.byService[service]) == 0 {
		delete(c.byService, service)
	}
}

// put adds or replaces an EndpointSlice.
func (c *endpointSliceCache) put(slice *endpointSlice) error {
	name := slice.Metadata.Name
	if name == "" || len(name) > maxNameLength {
		return errors.New("malformed response: an EndpointSlice has no valid name")
	}
	c.remove(name)
	service := cmp.Or(c.onlyService, string(slice.Metadata.Labels.Service))
	if c.byService[service] == nil {
		c.byService[service] = map[boundedString]*endpointSlice{}
	}
	c.byService[service][name] = slice
	c.serviceOf[name] = service
	c.entries += slice.entries()
	if c.entries > c.maxEntries {
		return c.errFull
	}
	return nil
}

// endpoints merges the endpoints of a Service's EndpointSlices. A slice that lacks the wanted port is an error only if no other
// slice has endpoints, because pods can have different ports during a rollout.
func (c *endpointSliceCache) endpoints(service string, selector config.ServiceSelector) (set endpointSet) {
	byName := c.byService[service]
	set.notFound = len(byName) == 0 // even a Service without pods has an empty slice
	var hasIPv4 map[boundedString]bool
	if selector.IPFamily == "" {
		hasIPv4 = podsWithIPv4(byName)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		slice := byName[name]
		port, err := slice.findPort(selector.Port)
		for _, e := range slice.Endpoints {
			switch {
			case !e.isUsable():
			case slice.AddressType == "IPv6" && hasIPv4[e.TargetRef.Name]:
			case err != nil:
				set.err = cmp.Or(set.err, err)
			default:
				var pod string
				if selector.IPFamily == config.BothIPFamilies {
					pod = string(e.TargetRef.Name)
				}
				set.endpoints = append(set.endpoints, endpoint{
					pod:         pod,
					host:        string(e.Addresses[0]),
					port:        port,
					weight:      1,
					locality:    string(e.Zone),
					terminating: e.Conditions.Terminating,
				})
			}
		}
	}
	if len(set.endpoints) > 0 {
		set.err = nil
	}
	return set
}

// podsWithIPv4 returns the names of the pods that have an IPv4 endpoint. Kubernetes lists the IPv6 address of such a pod as ready
// too, whether or not it listens there.
func podsWithIPv4(byName map[boundedString]*endpointSlice) map[boundedString]bool {
	pods := map[boundedString]bool{}
	for _, slice := range byName {
		for _, e := range slice.Endpoints {
			if slice.AddressType == "IPv4" && e.TargetRef.Name != "" {
				pods[e.TargetRef.Name] = true
			}
		}
	}
	return pods
}
