package discovery

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
)

// systemRefreshInterval is how often a name is looked up with the system resolver, which does not reveal the TTL.
const systemRefreshInterval = 10 * time.Second

// hostTable keeps the host names among a service's endpoints resolved. Only one goroutine may use it.
type hostTable struct {
	resolver Provider
	query    config.Query // the settings for resolver
	changed  signal
	byName   map[string]*hostWatch
}

type hostWatch struct {
	stop   func()
	result atomic.Pointer[WatchUpdate]
}

// watch starts resolving the host names of endpoints, and stops resolving all others.
func (t *hostTable) watch(endpoints []endpoint) {
	before := t.byName
	t.byName = map[string]*hostWatch{}
	for _, e := range endpoints {
		if t.byName[e.host] != nil || !e.hasHostName() {
			continue
		}
		h := before[e.host]
		if h == nil {
			h = t.start(e.host)
		}
		t.byName[e.host] = h
		delete(before, e.host)
	}
	for _, h := range before {
		h.stop()
	}
}

func (t *hostTable) start(host string) *hostWatch {
	h := &hostWatch{}
	query := t.query
	query.Host = host
	h.stop = t.resolver.Watch(query, func(u WatchUpdate) {
		h.result.Store(&u)
		t.changed.notify()
	})
	return h
}

// result returns the addresses of a watched name, or nil before its first lookup ends.
func (t *hostTable) result(host string) *WatchUpdate { return t.byName[host].result.Load() }

type lookupNetIPFunc func(ctx context.Context, network, host string) ([]netip.Addr, error)

// systemResolver is the Provider for host names in an upstream without a resolver. Unlike Resolver, it also uses /etc/hosts and
// the search domains.
type systemResolver struct {
	lookupNetIP lookupNetIPFunc
	tasks       *task.Supervisor
	watches     watchTable[string]
	slots       chan struct{} // limits the concurrent lookups
}

func newSystemResolver(h host.Host, lookup lookupNetIPFunc, tasks *task.Supervisor) *systemResolver {
	if lookup == nil {
		lookup = h.Resolver().LookupNetIP
	}
	return &systemResolver{lookupNetIP: lookup, tasks: tasks, slots: make(chan struct{}, maxConcurrentLookups)}
}

// Watch implements Provider.
func (r *systemResolver) Watch(q config.Query, notify func(WatchUpdate)) (stop func()) {
	return r.watches.subscribe(q.Host, notify, func(ctx context.Context, publish func(WatchUpdate)) {
		r.tasks.Loop(ctx.Done(), registryTask, func() { r.follow(ctx, q.Host, publish) })
	})
}

// follow publishes the addresses of a host until ctx is done. A failed lookup keeps the previous ones.
func (r *systemResolver) follow(ctx context.Context, host string, publish func(WatchUpdate)) {
	var u WatchUpdate
	for ctx.Err() == nil {
		addrs, err := r.lookup(ctx, host)
		dnsErr, isDNSErr := errors.AsType[*net.DNSError](err)
		switch {
		case err == nil:
			u = WatchUpdate{Records: []config.Record{{Addrs: normalizeAddrs(addrs)}}}
		case isDNSErr && dnsErr.IsNotFound:
			u = WatchUpdate{NameNotFound: true, Err: errNotFound}
		case isDNSErr && dnsErr.IsTimeout:
			u.Err = &Error{Code: TimedOut}
			u.Failure = TotalFailure
		default:
			u.Err = &Error{Code: ServerFailure}
			u.Failure = TotalFailure
		}
		publish(u)
		tick.Sleep(ctx, refreshDelay(systemRefreshInterval))
	}
}

func (r *systemResolver) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	r.slots <- struct{}{}
	defer func() { <-r.slots }()
	ctx, cancel := context.WithTimeout(ctx, systemRefreshInterval)
	defer cancel()
	return r.lookupNetIP(ctx, "ip", host)
}
