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
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

// maxCacheEntries limits the DNS cache, since clients may control the names that are looked up. When the limit is
// reached, all completed entries are evicted.
const maxCacheEntries = 4096

// Resolver is a caching DNS stub resolver. It is safe for concurrent use and outlives reloads: the cache is keyed by
// name servers, not by the configuration that named them.
type Resolver struct {
	// FoundNames holds the results of searches. Lookup adds its own. Those of a watch are left to the subscriber, who may know better.
	FoundNames FoundNames

	exchange       func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error)
	exchangeTCP    func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) // see partial.go
	tcpSupport     tcpSupport
	serverSelector nameServerSelector
	statusZones    statusZones
	watches        watchTable[watchKey]
	progress       sharedTable[watchKey, *watchProgress]
	tasks          *task.Supervisor
	host           host.Host

	mu          sync.Mutex
	lookupCache map[cacheKey]*lookupEntry
}

// SetTasks sets the supervisor of the lookups and watches. Call it before the first of them.
func (r *Resolver) SetTasks(tasks *task.Supervisor) {
	r.tasks = tasks
	r.watches.tasks = tasks
}

// SetHost sets the machine that sends the queries. Call it before the first lookup or watch.
func (r *Resolver) SetHost(h host.Host) { r.host = h }

// cacheKey is a DNS name plus the resolver settings that affect its answer.
type cacheKey struct {
	host, nameServers string
	ttlOverride       time.Duration
	noIPv4, noIPv6    bool
	statusZone        string
	search            string // empty for an absolute name
	ndots             int
}

// lookupEntry is an in-flight or completed lookup.
type lookupEntry struct {
	lookup  *lookup
	cancel  context.CancelCauseFunc
	waiters int           // callers waiting for this lookup; guarded by Resolver.mu
	done    chan struct{} // closed on completion, after the fields below are set
	expires time.Time
	addrs   []netip.Addr
	err     error
}

// New returns a resolver with an empty cache.
func New() *Resolver {
	r := &Resolver{
		serverSelector: nameServerSelector{lastFailureByServer: map[string]time.Time{}},
		statusZones:    statusZones{byName: map[string]*statusZoneCounters{}},
		lookupCache:    map[cacheKey]*lookupEntry{},
	}
	r.exchange = r.queryServer
	r.exchangeTCP = func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
		return r.roundTrip(ctx, "tcp", server, q)
	}
	return r
}

// CachedAddrs returns the unexpired cached addresses of a host, without sending a query. The slice is shared and must not be
// modified.
func (r *Resolver) CachedAddrs(host string, conf *config.Resolver) ([]netip.Addr, bool) {
	name, ok := canonicalName(host)
	if !ok {
		return nil, false
	}
	k := newCacheKey(name, conf).withSearch(host, conf)
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.lookupCache[k]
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
	k := newCacheKey(name, conf).withSearch(host, conf)
	e := r.acquireLookup(k, conf)
	select {
	case <-e.done:
		return e.addrs, e.err
	case <-ctx.Done():
	}
	cause := context.Cause(ctx)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		cause = &Error{Code: TimedOut, Cause: e.lookup.lastError()}
	}
	r.releaseLookup(k, e, cause)
	return nil, cause
}

func newCacheKey(name string, conf *config.Resolver) cacheKey {
	return cacheKey{
		host: name, nameServers: strings.Join(conf.Servers, " "), ttlOverride: conf.Valid,
		noIPv4: conf.NoIPv4, noIPv6: conf.NoIPv6, statusZone: conf.StatusZone,
	}
}

// newLookup returns a lookup that uses the name servers of conf.
func (r *Resolver) newLookup(conf *config.Resolver) *lookup {
	return &lookup{
		nameServers: r.serverSelector.queryOrder(conf.Servers), queryTypes: enabledAddrRecordTypes(conf), exchange: r.exchange,
		serverSelector: &r.serverSelector, counters: r.statusZones.get(conf.StatusZone),
	}
}

// enabledAddrRecordTypes returns the record types of the enabled address families.
func enabledAddrRecordTypes(conf *config.Resolver) (types []uint16) {
	if !conf.NoIPv4 {
		types = append(types, dns.TypeA)
	}
	if !conf.NoIPv6 {
		types = append(types, dns.TypeAAAA)
	}
	return types
}

// acquireLookup returns the cached entry or in-flight lookup for a name, and starts a lookup if there is neither.
func (r *Resolver) acquireLookup(k cacheKey, conf *config.Resolver) *lookupEntry {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.lookupCache[k]
	switch {
	case e == nil:
	case !e.isDone():
		e.waiters++
		return e
	case time.Now().Before(e.expires):
		return e
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	e = &lookupEntry{cancel: cancel, waiters: 1, done: make(chan struct{}), lookup: r.newLookup(conf)}
	if len(r.lookupCache) >= maxCacheEntries {
		maps.DeleteFunc(r.lookupCache, func(_ cacheKey, e *lookupEntry) bool { return e.isDone() })
	}
	r.lookupCache[k] = e
	go e.run(ctx, k, r)
	return e
}

// run performs the lookup and wakes all waiters.
func (e *lookupEntry) run(ctx context.Context, k cacheKey, r *Resolver) {
	defer e.cancel(nil)
	got := lookupResult{err: &Error{Code: TimedOut}} // what the waiters get after a panic
	r.tasks.Do("DNS lookup", func() { got = r.resolveOrSearch(ctx, e.lookup, k) })
	if got.err == nil && !got.oneAddrFamilyFailed && k.ttlOverride > 0 {
		got.ttl = k.ttlOverride
	}
	// Callers that are already waiting use the answer even if its TTL is 0.
	e.addrs = got.addrs
	e.err = got.err
	e.expires = time.Now().Add(got.ttl)
	close(e.done)
}

// releaseLookup removes a waiter. The last waiter cancels the lookup with the given cause.
func (r *Resolver) releaseLookup(k cacheKey, e *lookupEntry, cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e.waiters--
	if e.waiters > 0 || e.isDone() {
		return
	}
	e.cancel(cause)
	if r.lookupCache[k] == e { // new callers must not join a canceled lookup
		delete(r.lookupCache, k)
	}
}

func (e *lookupEntry) isDone() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}
