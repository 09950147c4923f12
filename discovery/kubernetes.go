package discovery

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"sync"
)

const serviceNameLabel = "kubernetes.io/service-name"

// EndpointSlicePath returns the path of the EndpointSlices of a namespace, or of all if that is empty.
func EndpointSlicePath(namespace string) string {
	if namespace == "" {
		return "/apis/discovery.k8s.io/v1/endpointslices"
	}
	return "/apis/discovery.k8s.io/v1/namespaces/" + namespace + "/endpointslices"
}

// errSelectorChanged ends the watch of a single Service when another one is needed.
var errSelectorChanged = errors.New("the watch does not cover all Services")

// kubernetesNamespace follows the watched Services of a namespace with one list and watch: of their EndpointSlices if there is
// only one Service, or else of all EndpointSlices.
type kubernetesNamespace struct {
	registryScope
	started  signal                            // the first Service has been added
	resource kubernetesResource[endpointSlice] // used only by follow

	mu          sync.Mutex
	watches     map[string]map[*registryWatch]bool // by the name of the Service
	onlyService string                             // empty once there has been a second Service
	restart     context.CancelCauseFunc            // ends the current list or watch
	cache       *endpointSliceCache                // nil unless the watch is running
	err         error                              // why it is not
}

func (scope registryScope) startKubernetesNamespace(ctx context.Context) *kubernetesNamespace {
	n := &kubernetesNamespace{registryScope: scope, started: newSignal()}
	go func() {
		defer n.tasks.Recover(registryTask)
		if n.started.wait(ctx) {
			n.retryWatch(ctx, n.follow, n.setError)
		}
	}()
	return n
}

// add reports the endpoints of a Service to w until ctx is done.
func (n *kubernetesNamespace) add(ctx context.Context, w *registryWatch) {
	name := w.query.Host
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.watches == nil {
		n.watches = map[string]map[*registryWatch]bool{}
		n.onlyService = name
		n.started.notify()
	}
	if n.onlyService != "" && n.onlyService != name {
		n.onlyService = ""
		if n.restart != nil {
			n.restart(errSelectorChanged)
		}
	}
	if n.watches[name] == nil {
		n.watches[name] = map[*registryWatch]bool{}
	}
	n.watches[name][w] = true
	if n.err != nil {
		w.setError(n.err)
	}
	n.publish(name)
	context.AfterFunc(ctx, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.watches[name], w)
		if len(n.watches[name]) == 0 {
			delete(n.watches, name)
		}
	})
}

// publish reports the endpoints of a Service to its watches, if the cache has them. n.mu must be held.
func (n *kubernetesNamespace) publish(service string) {
	if n.cache == nil || !n.cache.covers(service) {
		return
	}
	for w := range n.watches[service] {
		w.setEndpoints(n.cache.endpoints(service, w.query.Discovery))
	}
}

// setError reports a failed request to all watches.
func (n *kubernetesNamespace) setError(err error) {
	if StatusCode(err) == http.StatusUnauthorized {
		n.client.closeIdleConns() // a renewed client certificate needs a new connection
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cache = nil
	n.err = err
	for _, watches := range n.watches {
		for w := range watches {
			w.setError(err)
		}
	}
}

// follow reports the changes of the Services until a request fails.
func (n *kubernetesNamespace) follow(ctx context.Context) error {
	namespace, err := n.client.readTokenOrNameFile(n.client.conf.NamespaceFile)
	if err != nil {
		return err
	}
	n.resource.client = n.client
	n.resource.path = EndpointSlicePath(cmp.Or(n.name, namespace, "default"))
	var limiter rateLimiter
	for {
		resumed, err := n.listAndWatch(ctx, &limiter)
		if errors.Is(err, errSelectorChanged) {
			continue
		}
		// 410 Gone means that the resource version has expired. That is normal, unless it comes right after a list
		// request.
		if StatusCode(err) != http.StatusGone {
			return err
		}
		if delay := limiter.reserve(minPublishInterval); delay > 0 && !resumed {
			return err
		}
	}
}

// listAndWatch fills a new cache and keeps it up to date. resumed reports whether the error came after the first watch.
func (n *kubernetesNamespace) listAndWatch(ctx context.Context, limiter *rateLimiter) (resumed bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	n.mu.Lock()
	cache := newEndpointSliceCache(n.onlyService)
	n.restart = cancel
	n.mu.Unlock()
	n.resource.selector = cache.query()
	err = n.resource.list(ctx, cache.maxEntries, cache.put)
	if err == nil {
		resumed, err = n.resource.follow(ctx, limiter, watchHandler[endpointSlice]{
			// Publish nothing until the watch has started: if RBAC allows list but not watch, the status would flap between success and error.
			started:     func() { n.setCache(cache) },
			apply:       func(slice *endpointSlice, isDeleted bool) error { return n.apply(cache, slice, isDeleted) },
			interrupted: n.setError,
		})
	}
	return resumed, cmp.Or(context.Cause(ctx), err)
}

// query returns the parameters that select the cache's EndpointSlices.
func (c *endpointSliceCache) query() url.Values {
	if c.onlyService == "" {
		return url.Values{"labelSelector": {serviceNameLabel}}
	}
	return url.Values{"labelSelector": {serviceNameLabel + "=" + c.onlyService}}
}

// setCache publishes the endpoints of all Services if c is a new cache.
func (n *kubernetesNamespace) setCache(c *endpointSliceCache) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cache == c {
		return
	}
	n.cache = c
	n.err = nil
	for service := range n.watches {
		n.publish(service)
	}
}

// apply updates c with an event and publishes the result.
func (n *kubernetesNamespace) apply(c *endpointSliceCache, slice *endpointSlice, isDeleted bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	oldService := c.serviceOf[slice.Metadata.Name]
	if isDeleted {
		c.remove(slice.Metadata.Name)
	} else if err := c.put(slice); err != nil {
		return err
	}
	service := c.serviceOf[slice.Metadata.Name]
	n.publish(service)
	if oldService != service {
		n.publish(oldService)
	}
	return nil
}
