package discovery

import (
	"context"
	"maps"
	"math"
	"net/netip"
	"net/url"
	"slices"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
)

// ServiceEndpoints is a Provider for the Services of a whole Kubernetes cluster. Unlike Registries, it needs one watch for all
// namespaces, reports each change at once, and resolves no host names.
type ServiceEndpoints struct {
	// IsAllowed reports whether an endpoint may get traffic.
	IsAllowed func(netip.Addr) bool

	mu          sync.Mutex
	byNamespace map[string]*endpointSliceCache
	subscribers map[serviceKey]map[*endpointSubscriber]bool
}

type serviceKey struct{ namespace, name string }

type endpointSubscriber struct {
	selector config.ServiceSelector
	notify   func(WatchUpdate)
	last     *WatchUpdate
}

// Follow watches the EndpointSlices of a namespace, or of all if that is empty, until ctx is done. report is KubernetesWatch.Report.
func (s *ServiceEndpoints) Follow(ctx context.Context, api *KubernetesAPI, namespace string, tasks *task.Supervisor, report func(error)) {
	w := KubernetesWatch[endpointSlice]{
		Path:     EndpointSlicePath(namespace),
		Selector: url.Values{"labelSelector": {serviceNameLabel}},
		Tasks:    tasks,
		Replace:  func(all []*endpointSlice) { s.replace(namespace, all) },
		Apply:    s.apply,
		Report:   report,
	}
	w.Run(ctx, api)
}

func (s *ServiceEndpoints) replace(namespace string, all []*endpointSlice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isReplaced := func(name string) bool { return namespace == "" || name == namespace }
	maps.DeleteFunc(s.byNamespace, func(name string, _ *endpointSliceCache) bool { return isReplaced(name) })
	for _, slice := range all {
		s.put(slice)
	}
	for service := range s.subscribers {
		if isReplaced(service.namespace) {
			s.publish(service)
		}
	}
}

// put adds an EndpointSlice. s.mu must be held.
func (s *ServiceEndpoints) put(slice *endpointSlice) {
	namespace := string(slice.Metadata.Namespace)
	if s.byNamespace == nil {
		s.byNamespace = map[string]*endpointSliceCache{}
	}
	if s.byNamespace[namespace] == nil {
		s.byNamespace[namespace] = newEndpointSliceCache("")
		s.byNamespace[namespace].maxEntries = math.MaxInt // one namespace must not stop the watch of all
	}
	_ = s.byNamespace[namespace].put(slice) // a slice without a name is left out
}

func (s *ServiceEndpoints) apply(slice *endpointSlice, isDeleted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	namespace := string(slice.Metadata.Namespace)
	var oldService string
	if cache := s.byNamespace[namespace]; cache != nil {
		oldService = cache.serviceOf[slice.Metadata.Name]
		cache.remove(slice.Metadata.Name)
		if len(cache.serviceOf) == 0 {
			delete(s.byNamespace, namespace)
		}
	}
	if !isDeleted {
		s.put(slice)
	}
	service := string(slice.Metadata.Labels.Service)
	s.publish(serviceKey{namespace, service})
	if oldService != service {
		s.publish(serviceKey{namespace, oldService})
	}
}

// publish notifies the subscribers of a Service whose servers have changed. s.mu must be held.
func (s *ServiceEndpoints) publish(service serviceKey) {
	for subscriber := range s.subscribers[service] {
		s.update(service, subscriber)
	}
}

func (s *ServiceEndpoints) update(service serviceKey, subscriber *endpointSubscriber) {
	var set endpointSet
	if cache := s.byNamespace[service.namespace]; cache != nil {
		set = cache.endpoints(service.name, subscriber.selector)
	}
	set.endpoints = slices.DeleteFunc(set.endpoints, func(e endpoint) bool {
		addr, err := netip.ParseAddr(e.host)
		return err != nil || !s.IsAllowed(addr)
	})
	next, _ := set.resolve(nil, subscriber.selector.IPFamily)
	next.NameNotFound = len(next.Records) == 0 // also after an error, because the addresses of pods are reused
	if subscriber.last == nil || !subscriber.last.equal(&next) {
		subscriber.last = &next
		subscriber.notify(next)
	}
}

// Watch implements Provider. It always calls notify before it returns.
func (s *ServiceEndpoints) Watch(q config.Query, notify func(WatchUpdate)) (stop func()) {
	service := serviceKey{q.Discovery.Namespace, q.Host}
	subscriber := &endpointSubscriber{selector: q.Discovery, notify: notify}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.subscribers == nil {
		s.subscribers = map[serviceKey]map[*endpointSubscriber]bool{}
	}
	if s.subscribers[service] == nil {
		s.subscribers[service] = map[*endpointSubscriber]bool{}
	}
	s.subscribers[service][subscriber] = true
	s.update(service, subscriber)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.subscribers[service], subscriber)
		if len(s.subscribers[service]) == 0 {
			delete(s.subscribers, service)
		}
	}
}
