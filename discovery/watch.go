package discovery

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/internal/tick"
)

// Limits on how often a name is re-resolved.
const (
	minRefreshInterval = time.Second     // minimum time between lookups, even if the TTL is shorter
	maxRefreshInterval = 5 * time.Minute // caps the TTL, so that a mistakenly long one cannot keep an answer cached for days
	minRetryDelay      = time.Second     // delay after the first failed lookup; doubles with each further failure
	maxRetryDelay      = 30 * time.Second
	// recheckDelay replaces minRefreshInterval once after a change, which a cluster wants confirmed before it removes a server.
	recheckDelay = 100 * time.Millisecond
)

// watchKey identifies a watched DNS name by the query parameters that affect its answer.
type watchKey struct {
	cacheKey
	service               string
	timeout               time.Duration
	keepRecordsOnNotFound bool
}

func newWatchKey(name string, q config.Query) watchKey {
	k := newCacheKey(name, q.Resolver)
	if q.Service == "" {
		k = k.withSearch(q.Host, q.Resolver)
	}
	return watchKey{cacheKey: k, service: q.Service, timeout: q.Timeout, keepRecordsOnNotFound: q.Resolver.KeepNotFound}
}

// watcher periodically resolves one name. Only its own goroutine uses it.
type watcher struct {
	lifetime context.Context // done when the watch stops
	resolver *Resolver
	key      watchKey
	query    config.Query
	cache    watchCache
	publish  func(WatchUpdate)
	progress *watchProgress

	search         SearchResult // its FoundName is the last one that was found
	searchFailures int          // consecutive errors of refreshSearch
	lastUpdate     WatchUpdate
	hasUpdate      bool // lastUpdate has been set
}

// Watch implements Provider. It re-resolves a name whenever its records expire.
func (r *Resolver) Watch(q config.Query, notify func(WatchUpdate)) (stop func()) {
	name, ok := queryName(q.Question)
	if !ok {
		notify(WatchUpdate{NameNotFound: true, Err: errNotFound})
		return func() {}
	}
	k := newWatchKey(name, q)
	return r.watches.subscribe(k, notify, func(ctx context.Context, publish func(WatchUpdate)) {
		w := &watcher{lifetime: ctx, resolver: r, key: k, query: q, cache: watchCache{}, publish: publish}
		w.progress = r.progress.acquire(ctx, k, newWatchProgress)
		w.run(ctx)
	})
}

// queryName returns the name to query for q, and whether it is valid.
func queryName(q config.Question) (string, bool) {
	host, ok := canonicalName(q.Host)
	if q.Service != "" && ok {
		return srvQueryName(q.Service, host)
	}
	return host, ok
}

// Refresh makes the watch of q, if there is one, resolve its name before the records expire, but at most once a second, and once
// more after a change. It does not wait for the result.
func (r *Resolver) Refresh(q config.Query) {
	name, _ := queryName(q.Question) // an invalid name has no watch
	if p, ok := r.progress.find(newWatchKey(name, q)); ok {
		p.refreshRequested.notify()
	}
}

// run resolves the name whenever its records expire or a refresh is requested, until ctx is done.
func (w *watcher) run(ctx context.Context) {
	requested := w.progress.refreshRequested
	var lastRecheckAt time.Time
	for ctx.Err() == nil {
		before := w.lastUpdate
		expired := time.After(w.refresh(ctx))
		earliest := time.Now().Add(minRefreshInterval)
		hasChanged := before.IsResolved() && !before.hasSameServers(&w.lastUpdate)
		if hasChanged && time.Since(lastRecheckAt) >= minRefreshInterval {
			earliest = time.Now().Add(recheckDelay)
			lastRecheckAt = earliest
		}
		select {
		case <-ctx.Done():
		case <-expired:
		case <-requested:
			tick.Sleep(ctx, time.Until(earliest))
			requested.clear()
			w.cache.expire()
		}
	}
}

// refresh resolves the watched name's expired DNS records again, publishes any change, and returns the time until the
// next refresh.
func (w *watcher) refresh(ctx context.Context) time.Duration {
	startedAt := time.Now()
	if err := w.refreshSearch(ctx); err != nil && ctx.Err() == nil {
		w.searchFailures++
		w.lastUpdate = WatchUpdate{Err: err, Failure: TotalFailure}
		w.publish(w.lastUpdate)
		return retryDelay(w.searchFailures)
	}
	w.searchFailures = 0
	queriesAll := w.cache.isExpired()
	names := []string{w.name()}
	var targets []config.Record
	if w.key.service != "" {
		targets = w.refreshSRV(ctx)
		names = names[:0]
		for _, t := range targets {
			names = append(names, t.Target)
		}
	}
	w.refreshAddrs(ctx, names)
	if ctx.Err() != nil {
		return 0
	}
	w.lastUpdate = w.buildUpdate(targets)
	w.lastUpdate.Search = w.search
	w.hasUpdate = true
	w.publish(w.lastUpdate)
	if queriesAll {
		w.progress.setQueriedAt(startedAt)
	}
	return w.cache.untilNextRefresh(time.Now())
}

// refreshDelay returns the refresh delay for a TTL. It subtracts up to 10% of jitter, so that names resolved together
// are not refreshed together.
func refreshDelay(ttl time.Duration) time.Duration {
	ttl = min(max(ttl, minRefreshInterval), maxRefreshInterval)
	return max(ttl-time.Duration(rand.Int64N(int64(ttl/10))), minRefreshInterval)
}

// retryDelay returns the backoff after a number of consecutive failures.
func retryDelay(failures int) time.Duration {
	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay, Jitter: 0.5}
	return max(backoff.Delay(failures), minRefreshInterval)
}
