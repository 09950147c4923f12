package discovery

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

// maxEntries limits the cache, since clients may control the names. When it is reached, all completed entries are
// evicted.
const maxEntries = 4096

// Resolver is a caching DNS stub resolver. It is safe for concurrent use and outlives reloads: the cache is keyed by
// name servers, not by the configuration that named them.
type Resolver struct {
	exchange func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error)
	servers  serverSelector
	zones    statusZones

	mu       sync.Mutex
	entries  map[cacheKey]*entry
	watchers map[watchKey]*watcher
}

// cacheKey is a name plus the settings that affect its answer.
type cacheKey struct {
	host, servers  string
	valid          time.Duration
	noIPv4, noIPv6 bool
	zone           string
}

// entry is an in-flight or completed lookup.
type entry struct {
	lookup  *lookup
	cancel  context.CancelCauseFunc
	waiters int           // guarded by Resolver.mu
	done    chan struct{} // closed on completion, after the fields below are set
	expires time.Time
	addrs   []netip.Addr
	err     error
}

// New returns a resolver with an empty cache.
func New() *Resolver {
	return &Resolver{
		exchange: exchange, servers: serverSelector{unresponsive: map[string]time.Time{}},
		zones:   statusZones{byName: map[string]*counters{}},
		entries: map[cacheKey]*entry{}, watchers: map[watchKey]*watcher{},
	}
}

// Cached returns the unexpired cached addresses of a host, without sending a query. The slice is shared and must not be
// modified.
func (r *Resolver) Cached(host string, conf *config.Resolver) ([]netip.Addr, bool) {
	name, ok := canonicalName(host)
	if !ok {
		return nil, false
	}
	k := keyOf(name, conf)
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[k]
	if e == nil || !e.isDone() || e.err != nil || !time.Now().Before(e.expires) {
		return nil, false
	}
	return e.addrs, true
}

// Lookup returns the sorted, non-empty addresses of a host, querying the name servers of conf on a cache miss. The
// slice is shared and must not be modified. The error is an *Error, with code TimedOut if the deadline of ctx passed,
// or the cause of ctx's cancellation.
func (r *Resolver) Lookup(ctx context.Context, host string, conf *config.Resolver) ([]netip.Addr, error) {
	name, ok := canonicalName(host)
	if !ok {
		return nil, &Error{Code: NotFound}
	}
	k := keyOf(name, conf)
	e := r.acquire(k, conf)
	select {
	case <-e.done:
		return e.addrs, e.err
	case <-ctx.Done():
	}
	cause := context.Cause(ctx)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		cause = &Error{Code: TimedOut, Cause: e.lookup.lastError()}
	}
	r.release(k, e, cause)
	return nil, cause
}

func keyOf(name string, conf *config.Resolver) cacheKey {
	return cacheKey{
		host: name, servers: strings.Join(conf.Servers, " "), valid: conf.Valid,
		noIPv4: conf.NoIPv4, noIPv6: conf.NoIPv6, zone: conf.StatusZone,
	}
}

// newLookup returns a lookup that uses the name servers of conf.
func (r *Resolver) newLookup(conf *config.Resolver) *lookup {
	return &lookup{
		servers: r.servers.queryOrder(conf.Servers), types: addressTypes(conf), exchange: r.exchange,
		selector: &r.servers, counters: r.zones.get(conf.StatusZone),
	}
}

// addressTypes returns the record types of the enabled address families.
func addressTypes(conf *config.Resolver) (types []uint16) {
	if !conf.NoIPv4 {
		types = append(types, dns.TypeA)
	}
	if !conf.NoIPv6 {
		types = append(types, dns.TypeAAAA)
	}
	return types
}

// acquire returns the cached entry or in-flight lookup for a name, and starts a lookup if there is neither.
func (r *Resolver) acquire(k cacheKey, conf *config.Resolver) *entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[k]
	switch {
	case e == nil:
	case !e.isDone():
		e.waiters++
		return e
	case time.Now().Before(e.expires):
		return e
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	e = &entry{cancel: cancel, waiters: 1, done: make(chan struct{}), lookup: r.newLookup(conf)}
	if len(r.entries) >= maxEntries {
		maps.DeleteFunc(r.entries, func(_ cacheKey, e *entry) bool { return e.isDone() })
	}
	r.entries[k] = e
	go e.run(ctx, k)
	return e
}

// run performs the lookup and wakes all waiters.
func (e *entry) run(ctx context.Context, k cacheKey) {
	defer e.cancel(nil)
	got := e.lookup.run(ctx, k.host)
	if got.err == nil && !got.partial && k.valid > 0 {
		got.ttl = k.valid
	}
	// Current waiters use the answer even if it has already expired.
	e.addrs, e.err, e.expires = got.addrs, got.err, time.Now().Add(got.ttl)
	close(e.done)
}

// release removes a waiter. The last waiter cancels the lookup with the given cause.
func (r *Resolver) release(k cacheKey, e *entry, cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.waiters--; e.waiters > 0 || e.isDone() {
		return
	}
	e.cancel(cause)
	if r.entries[k] == e { // new callers must not join a canceled lookup
		delete(r.entries, k)
	}
}

func (e *entry) isDone() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}
