package discovery

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
)

// Limits on how often a name is re-resolved.
const (
	minRefresh = time.Second     // regardless of the TTL
	maxRefresh = 5 * time.Minute // so that a wrong TTL cannot last a week
	minRetry   = time.Second     // after a failure; doubles with each further one
	maxRetry   = 30 * time.Second
)

// Update is the current resolution of a watched name.
type Update struct {
	// Records holds the name's records, sorted. If the lookup failed, they are the previous ones.
	Records []config.Record
	// Gone is set if there are no records because the name servers report that the name, or all of its targets, do not
	// exist.
	Gone bool
	// Err is the error of the last lookup, if any.
	Err error
	// Failure is how much of the last lookup failed. A nonexistent name is not a failure.
	Failure Failure
}

// Failure is how much of a lookup failed. The numeric values are sent to other nodes.
type Failure uint8

// The degrees of failure.
const (
	NoFailure      Failure = iota
	PartialFailure         // one address family or some SRV targets failed; the rest of Records is current
	TotalFailure           // Records is from an earlier lookup
)

// IsResolved reports whether the update has records, or confirms that there are none.
func (n *Update) IsResolved() bool { return len(n.Records) > 0 || n.Gone }

// watchKey holds the query parameters that affect the answer.
type watchKey struct {
	cacheKey
	service      string
	timeout      time.Duration
	keepNotFound bool
}

// watcher periodically resolves one name for all its subscribers.
type watcher struct {
	resolver *Resolver
	key      watchKey
	query    config.Query
	cancel   context.CancelFunc
	cache    cache // owned by the run goroutine

	mu          sync.Mutex
	subscribers map[int]func(Update)
	lastID      int
	last        Update
	hasUpdate   bool // last is valid
}

// Watch re-resolves a name whenever its records expire, and calls notify when the records or the error change. If a
// result is already known, notify is called before Watch returns. Calls of notify are serialized, and none happens
// after stop returns. notify must not block or call into the Resolver.
func (r *Resolver) Watch(q config.Query, notify func(Update)) (stop func()) {
	host, ok := canonicalName(q.Host)
	name := host
	if q.Service != "" && ok {
		name, ok = serviceName(q.Service, host)
	}
	if !ok {
		notify(Update{Gone: true, Err: errNotFound})
		return func() {}
	}
	k := watchKey{cacheKey: keyOf(name, q.Resolver), service: q.Service, timeout: q.Timeout, keepNotFound: q.Resolver.KeepNotFound}
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.watchers[k]
	if f == nil {
		ctx, cancel := context.WithCancel(context.Background())
		f = &watcher{resolver: r, key: k, query: q, cancel: cancel, cache: cache{}, subscribers: map[int]func(Update){}}
		r.watchers[k] = f
		go f.run(ctx)
	}
	id := f.subscribe(notify)
	return func() { r.unwatch(f, id) }
}

// unwatch removes a subscriber, and stops the watcher if it was the last one.
func (r *Resolver) unwatch(f *watcher, id int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f.unsubscribe(id) {
		f.cancel()
		if r.watchers[f.key] == f {
			delete(r.watchers, f.key)
		}
	}
}

func (f *watcher) subscribe(notify func(Update)) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastID++
	f.subscribers[f.lastID] = notify
	if f.hasUpdate {
		notify(f.last)
	}
	return f.lastID
}

// unsubscribe removes a subscriber and reports whether none is left.
func (f *watcher) unsubscribe(id int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.subscribers, id)
	return len(f.subscribers) == 0
}

func (f *watcher) run(ctx context.Context) {
	for ctx.Err() == nil {
		wait := f.refresh(ctx)
		sleep(ctx, wait)
	}
}

// refresh resolves the expired entries, publishes any change, and returns the time until the next refresh.
func (f *watcher) refresh(ctx context.Context) time.Duration {
	names := []string{f.key.host}
	var targets []config.Record
	if f.key.service != "" {
		targets = f.refreshSRV(ctx)
		names = names[:0]
		for _, t := range targets {
			names = append(names, t.Target)
		}
	}
	f.refreshAddrs(ctx, names)
	if ctx.Err() != nil {
		return 0
	}
	f.publish(f.buildUpdate(targets))
	return f.cache.untilNextRefresh(time.Now())
}

// publish notifies the subscribers if n differs from the last update.
func (f *watcher) publish(n Update) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.hasUpdate && f.last.Gone == n.Gone && f.last.Failure == n.Failure && sameError(f.last.Err, n.Err) && slices.EqualFunc(f.last.Records, n.Records, config.Record.Equal) {
		return
	}
	f.last, f.hasUpdate = n, true
	for _, notify := range f.subscribers {
		notify(n)
	}
}

func sameError(a, b error) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Error() == b.Error()
}

// refreshAfter returns the refresh delay for a TTL. It subtracts up to 10% of jitter, so that names resolved together
// are not refreshed together.
func refreshAfter(ttl time.Duration) time.Duration {
	ttl = min(max(ttl, minRefresh), maxRefresh)
	return max(ttl-time.Duration(rand.Int64N(int64(ttl/10))), minRefresh)
}

// retryAfter returns the backoff after a number of consecutive failures.
func retryAfter(failures int) time.Duration {
	wait := min(minRetry<<min(failures-1, 10), maxRetry)
	return max(wait-time.Duration(rand.Int64N(int64(wait/2))), minRefresh)
}
