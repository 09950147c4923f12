package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
)

// Limits on the work and memory that a service registry (Consul or Kubernetes) can cause.
const (
	// maxEndpointsPerService limits the servers of one service, so that their compressed list fits in one Raft command.
	maxEndpointsPerService = 10_000
	// A watch publishes a burst of up to maxPublishBurst changes, and then one per minPublishInterval, because each becomes a
	// Raft write.
	maxPublishBurst    = 4
	minPublishInterval = 500 * time.Millisecond
	// maxBackoffSteps limits the exponential backoff after a failed registry request, to a delay of 8 seconds. That is
	// short because a service's endpoints keep changing while the registry is unreachable.
	maxBackoffSteps = 4
	// maxRetryAfterSeconds limits the pause that a registry can ask for.
	maxRetryAfterSeconds = 60
	// longPollTimeout is how long Consul or Kubernetes may hold a watch request open. It bounds how long a hung request
	// goes unnoticed.
	longPollTimeout = 30 * time.Second
)

// registryTask is the name of the background tasks that watch a registry.
const registryTask = "service discovery"

var (
	errTooManyEndpoints = fmt.Errorf("the service has more than %d endpoints", maxEndpointsPerService)
	errServiceNotFound  = errors.New(`the service is not registered, and "not_found keep" keeps its servers`)
)

// Registries is the Provider for service registries with an HTTP API: Consul and Kubernetes. It is safe for concurrent use
// and outlives reloads.
type Registries struct {
	// ReadFile reads tokens and certificates.
	ReadFile func(name string) ([]byte, error)
	// Resolver resolves the host names of endpoints for queries that have a resolver.
	Resolver *Resolver
	// Tasks restarts a watch after a panic. It may be nil.
	Tasks *task.Supervisor
	// Host connects to the registries, and resolves host names for queries without a resolver.
	Host host.Host

	dial           host.DialFunc   // nil except in tests
	lookupNetIP    lookupNetIPFunc // nil except in tests
	init           sync.Once
	systemResolver *systemResolver
	watches        watchTable[registryWatchKey]
	clients        sharedTable[config.DiscoveryProvider, *registryClient]
	datacenters    sharedTable[registryScope, *consulDatacenter]
	namespaces     sharedTable[registryScope, *kubernetesNamespace]
}

// registryWatchKey identifies a Consul or Kubernetes watch. Queries with equal keys share one watch.
type registryWatchKey struct {
	provider config.DiscoveryProvider
	question config.Question
	resolver watchKey
}

// registryScope identifies a Consul datacenter or a Kubernetes namespace, whose services share their watch requests.
type registryScope struct {
	client *registryClient
	tasks  *task.Supervisor
	name   string // empty for the default one
}

// Watch implements Provider. q.Provider must be set.
func (r *Registries) Watch(q config.Query, notify func(WatchUpdate)) (stop func()) {
	key := registryWatchKey{provider: *q.Provider, question: q.Question}
	key.provider.Pos = config.Pos{} // leave the source position out of the key, so that a reload that only moves the discovery block keeps the watch
	r.init.Do(func() { r.systemResolver = newSystemResolver(r.Host, r.lookupNetIP, r.Tasks) })
	var hostResolver Provider = r.systemResolver
	if q.Resolver != nil {
		key.resolver = newWatchKey("", config.Query{Resolver: q.Resolver, Timeout: q.Timeout})
		hostResolver = r.Resolver
	}
	return r.watches.subscribe(key, notify, func(ctx context.Context, publish func(WatchUpdate)) {
		w := &registryWatch{query: q, changed: newSignal()}
		w.unattributed = w.storedEndpoints()
		w.hosts = hostTable{resolver: hostResolver, query: config.Query{Resolver: q.Resolver, Timeout: q.Timeout}, changed: w.changed}
		client := r.clients.acquire(ctx, key.provider, func(ctx context.Context) *registryClient {
			c := newRegistryClient(&key.provider, r.ReadFile, r.dialer(&key.provider))
			context.AfterFunc(ctx, c.closeIdleConns)
			return c
		})
		if key.provider.Kind == config.Consul {
			scope := registryScope{client: client, tasks: r.Tasks, name: q.Discovery.Datacenter}
			r.datacenters.acquire(ctx, scope, scope.startConsulDatacenter).add(ctx, w)
		} else {
			scope := registryScope{client: client, tasks: r.Tasks, name: q.Discovery.Namespace}
			r.namespaces.acquire(ctx, scope, scope.startKubernetesNamespace).add(ctx, w)
		}
		defer w.hosts.watch(nil)
		r.Tasks.Loop(ctx.Done(), registryTask, func() { w.run(ctx, publish) })
	})
}

// dialer returns the function that connects to a provider.
func (r *Registries) dialer(conf *config.DiscoveryProvider) host.DialFunc {
	if r.dial != nil {
		return r.dial
	}
	return r.Host.Dialer(net.Dialer{Timeout: conf.Timeout})
}

// retryWatch calls watch until ctx is done. After each failure it calls report and backs off.
func (scope registryScope) retryWatch(ctx context.Context, watch func(context.Context) error, report func(error)) {
	for failures := 1; ; failures++ {
		start := time.Now()
		err := scope.tasks.Run(registryTask, func() error { return watch(ctx) })
		if ctx.Err() != nil {
			return
		}
		report(err)
		if time.Since(start) > 2*longPollTimeout { // reset the backoff only if the watch ran for a long time before it failed
			failures = 1
		}
		tick.Sleep(ctx, registryRetryDelay(failures, err))
	}
}

// registryRetryDelay returns the pause after a number of failures in a row, of which err is the last.
func registryRetryDelay(failures int, err error) time.Duration {
	delay := retryDelay(min(failures, maxBackoffSteps))
	if e, ok := errors.AsType[*statusError](err); ok && e.Details.RetryAfterSeconds > 0 {
		return max(delay, time.Duration(min(e.Details.RetryAfterSeconds, maxRetryAfterSeconds))*time.Second)
	}
	return delay
}

// registryWatch turns the endpoints of one Consul or Kubernetes service into updates.
type registryWatch struct {
	query   config.Query
	changed signal

	hosts        hostTable   // used only by run
	lastUpdate   WatchUpdate // used only by run
	unattributed []endpoint  // see endpointSet.unattributedEndpoints; used only by run

	mu  sync.Mutex
	set *endpointSet // the last good set, or nil
	err error        // why set may be outdated
}

// setEndpoints reports the result of a lookup. The caller must not modify s.endpoints afterward.
func (w *registryWatch) setEndpoints(s endpointSet) {
	if s.notFound && w.query.Provider.KeepNotFound {
		s.err = errServiceNotFound
	}
	if s.err != nil {
		w.setError(s.err)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	unchanged := w.set != nil && slices.Equal(w.set.endpoints, s.endpoints) && sameError(w.set.warning, s.warning)
	if !unchanged || w.err != nil {
		w.changed.notify()
	}
	w.set = &s
	w.err = nil
}

// setError reports a failed lookup. The last good endpoints stay.
func (w *registryWatch) setError(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !sameError(w.err, err) {
		w.changed.notify()
	}
	w.err = err
}

// run publishes an update whenever the endpoints, the error or the addresses of a host name change, until ctx is done.
func (w *registryWatch) run(ctx context.Context, publish func(WatchUpdate)) {
	var limiter rateLimiter
	for w.changed.wait(ctx) {
		tick.Sleep(ctx, limiter.reserve(minPublishInterval))
		w.changed.clear()
		if w.updateResult() {
			publish(w.lastUpdate)
		}
	}
}

// updateResult updates w.lastUpdate. It returns false if there is nothing to publish yet.
func (w *registryWatch) updateResult() bool {
	w.mu.Lock()
	set := w.set
	err := w.err
	w.mu.Unlock()
	if set != nil {
		w.hosts.watch(set.endpoints)
		w.unattributed = set.unattributedEndpoints(w.unattributed, w.hosts.result)
		if len(w.unattributed) > 0 {
			set = &endpointSet{endpoints: slices.Concat(set.endpoints, w.unattributed), warning: set.warning}
		}
		update, pending := set.resolve(w.hosts.result, w.query.Discovery.IPFamily)
		switch {
		case pending && (len(update.Records) == 0 || !w.lastUpdate.IsResolved()): // do not drop servers that are about to be resolved
			if err == nil {
				return false
			}
		case update.Failure != TotalFailure:
			w.lastUpdate = update
		case err == nil:
			err = update.Err
		}
	}
	if err != nil {
		w.lastUpdate.Err = err
		w.lastUpdate.Failure = TotalFailure
	}
	return true
}

// storedEndpoints returns the endpoints that the service had before this watch began.
func (w *registryWatch) storedEndpoints() (list []endpoint) {
	for _, r := range w.query.Stored {
		if i := slices.IndexFunc(r.Addrs, netip.Addr.IsValid); i >= 0 {
			list = append(list, endpoint{host: r.Addrs[i].String(), port: int(r.Port), weight: r.Weight, locality: r.Locality})
		}
	}
	return list
}

// rateLimiter is a token bucket of maxPublishBurst tokens. The zero value is full.
type rateLimiter struct{ tokens tokenBucket }

// reserve takes a token that comes back after interval, and returns how long to wait before using it.
func (l *rateLimiter) reserve(interval time.Duration) time.Duration {
	return l.tokens.reserve(rate{interval: interval, burst: maxPublishBurst})
}

// signal wakes one goroutine. Notifications that it has not received yet count as one.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

func (s signal) clear() {
	select {
	case <-s:
	default:
	}
}

// wait waits for a notification. It returns false if ctx is done.
func (s signal) wait(ctx context.Context) bool {
	select {
	case <-s:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
