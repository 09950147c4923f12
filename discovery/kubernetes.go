package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"sync"

	"github.com/weir-lb/weir/internal/tick"
)

const (
	serviceNameLabel = "kubernetes.io/service-name"
	// endpointSlicePageSize is the number of EndpointSlices in one response of a list.
	endpointSlicePageSize = 500
)

// errSelectorChanged ends the watch of a single Service when another one is needed.
var errSelectorChanged = errors.New("the watch does not cover all Services")

// kubernetesNamespace follows the watched Services of a namespace with one list and watch: of their EndpointSlices if there is
// only one Service, or else of all EndpointSlices.
type kubernetesNamespace struct {
	registryScope
	started signal // the first Service has been added

	mu          sync.Mutex
	watches     map[string]map[*registryWatch]bool // by the name of the Service
	onlyService string                             // empty once there has been a second Service
	restart     context.CancelCauseFunc            // ends the current list or watch
	cache       *endpointSliceCache                // nil unless the watch is running
	err         error                              // why it is not
}

// endpointSliceEvent is an event from a Kubernetes watch of EndpointSlices. Object is an EndpointSlice, or a Status if Type is
// ERROR.
type endpointSliceEvent struct {
	Type   string
	Object struct {
		endpointSlice
		statusError
	}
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
	if statusCode(err) == http.StatusUnauthorized {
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
	path := "/apis/discovery.k8s.io/v1/namespaces/" + cmp.Or(n.name, namespace, "default") + "/endpointslices"
	var limiter rateLimiter
	for {
		resumed, err := n.listAndWatch(ctx, path, &limiter)
		if errors.Is(err, errSelectorChanged) {
			continue
		}
		// 410 Gone means that the resource version has expired. That is normal, unless it comes right after a list
		// request.
		if statusCode(err) != http.StatusGone {
			return err
		}
		if delay := limiter.reserve(minPublishInterval); delay > 0 && !resumed {
			return err
		}
	}
}

// listAndWatch fills a new cache and keeps it up to date. resumed reports whether the server ended a watch normally before the error.
func (n *kubernetesNamespace) listAndWatch(ctx context.Context, path string, limiter *rateLimiter) (resumed bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	n.mu.Lock()
	cache := newEndpointSliceCache(n.onlyService)
	n.restart = cancel
	n.mu.Unlock()
	err = n.list(ctx, path, cache)
	for err == nil {
		err = n.watch(ctx, path, cache)
		if err == nil {
			resumed = true
			tick.Sleep(ctx, limiter.reserve(minPublishInterval))
		}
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

// list fetches the EndpointSlices into c, page by page.
func (n *kubernetesNamespace) list(ctx context.Context, path string, c *endpointSliceCache) error {
	query := c.query()
	query.Set("limit", strconv.Itoa(endpointSlicePageSize))
	for range c.maxEntries / endpointSlicePageSize {
		r, err := n.client.get(ctx, path, query, 0, 0)
		if err != nil {
			return err
		}
		next, err := c.decodePage(r)
		r.close()
		if err != nil || next == "" {
			return err
		}
		query.Set("continue", next)
	}
	return errors.New("the list of EndpointSlices has too many pages")
}

// decodePage adds one page of a list to c, and returns the token for the next page, if any.
func (c *endpointSliceCache) decodePage(r *registryResponse) (next string, err error) {
	var metadata struct{ ResourceVersion, Continue string }
	err = r.decodeElements('{', func(name string) error {
		switch name {
		case "metadata":
			return r.decode(&metadata)
		case "items":
			return r.decodeElements('[', func(string) error {
				var slice endpointSlice
				if err := r.decode(&slice); err != nil {
					return err
				}
				return c.put(&slice)
			})
		}
		return r.decode(new(json.RawMessage))
	})
	if err != nil {
		return "", err
	}
	if metadata.ResourceVersion == "" {
		return "", errors.New("the response has no resourceVersion; check that the address is the Kubernetes API server")
	}
	r.drain()
	c.resourceVersion = metadata.ResourceVersion
	return metadata.Continue, nil
}

// watch puts c to use, and then applies and publishes the events after c.resourceVersion. It returns nil when the server ends
// the watch.
func (n *kubernetesNamespace) watch(ctx context.Context, path string, c *endpointSliceCache) error {
	query := c.query()
	maps.Copy(query, url.Values{
		"watch":               {"1"},
		"resourceVersion":     {c.resourceVersion},
		"allowWatchBookmarks": {"true"},
		"timeoutSeconds":      {strconv.Itoa(int(longPollTimeout.Seconds()))},
	})
	r, err := n.client.get(ctx, path, query, 0, longPollTimeout)
	if err != nil {
		return err // publish nothing until the watch request succeeds: if RBAC allows list but not watch, the status would flap between success and error
	}
	defer r.close()
	n.setCache(c)
	for {
		var e endpointSliceEvent
		err := r.decode(&e)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = n.apply(c, &e)
		}
		if err != nil {
			return err
		}
	}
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
func (n *kubernetesNamespace) apply(c *endpointSliceCache, e *endpointSliceEvent) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	slice := &e.Object.endpointSlice
	c.resourceVersion = cmp.Or(string(slice.Metadata.ResourceVersion), c.resourceVersion)
	oldService := c.serviceOf[slice.Metadata.Name]
	switch e.Type {
	case "ADDED", "MODIFIED":
		if err := c.put(slice); err != nil {
			return err
		}
	case "DELETED":
		c.remove(slice.Metadata.Name)
	case "BOOKMARK":
		return nil
	case "ERROR":
		return &e.Object.statusError
	default:
		return fmt.Errorf("malformed response: unknown event type %.32q", e.Type)
	}
	service := c.serviceOf[slice.Metadata.Name]
	n.publish(service)
	if oldService != service {
		n.publish(oldService)
	}
	return nil
}
