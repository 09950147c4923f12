package discovery

import (
	"context"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

const (
	// confirmationDelay replaces minRefreshInterval once after a change, which a cluster wants confirmed before it removes a server.
	confirmationDelay = 100 * time.Millisecond
	// maxPublishDelay is the longest time for which answers that keep arriving are collected into one update.
	maxPublishDelay = 10 * resolutionDelay
	// srvHeadStart is how much longer than usual an SRV query may take before its targets are queried without it. Its response may have
	// their addresses, or other targets.
	srvHeadStart = 250 * time.Millisecond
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

// watcher keeps one name resolved. Only its own goroutine uses it. Each query runs in another, and passes its result through events.
type watcher struct {
	lifetime context.Context // done when the watcher stops
	resolver *Resolver
	key      watchKey
	query    config.Query
	qtypes   []uint16 // A, AAAA or both
	publish  func(WatchUpdate)
	progress *watchProgress
	events   chan func()

	cache   watchCache
	windows [2]queryWindow // the second is for the queries that have failed last time
	numBusy int            // the queued and running queries and searches
	search  watchSearch
	seq     uint64    // counts the starts and ends of queries; times would not order them, because two may be equal
	wakeAt  time.Time // when an entry may become due or overdue

	refreshAllowedAt   time.Time // see Resolver.Refresh
	lastConfirmationAt time.Time // see confirmationDelay
	lastFullRecheckAt  time.Time

	firstUnpublishedAt time.Time // when the first result since lastUpdate arrived, or zero
	lastResultAt       time.Time
	emptySince         uint64 // the value of seq when the cache was first seen without addresses, or 0
	keepOmitted        time.Duration
	lastUpdate         WatchUpdate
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
		ctx, cancel := context.WithCancel(ctx) // the queries end after a panic too
		defer cancel()
		w := &watcher{
			lifetime:         ctx,
			resolver:         r,
			key:              k,
			query:            q,
			qtypes:           enabledAddrRecordTypes(q.Resolver),
			publish:          publish,
			progress:         r.progress.acquire(ctx, k, newWatchProgress),
			events:           make(chan func()),
			cache:            watchCache{},
			refreshAllowedAt: time.Now().Add(minRefreshInterval),
		}
		w.run()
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

// run handles results, requests and timers until the watcher stops.
func (w *watcher) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-w.lifetime.Done():
			return
		case handle := <-w.events:
			handle()
		case <-w.progress.requested:
		case <-timer.C:
		}
		if w.lifetime.Err() != nil { // the result may be that of a canceled query
			return
		}
		timer.Reset(time.Until(w.step()))
	}
}

// step does what is due, and returns when to call it again.
func (w *watcher) step() time.Time {
	requestDueAt := w.applyRequests()
	if !time.Now().Before(w.wakeAt) {
		w.queueDue()
	}
	if !time.Now().Before(w.publishAt()) {
		w.publishUpdate()
		w.queueDue()
	}
	next := earliest(requestDueAt, w.publishAt())
	for i := range w.windows {
		next = earliest(next, w.advance(&w.windows[i]))
	}
	w.progress.setStalledAt(w.stalledAt())
	return earliest(next, w.wakeAt)
}

// never returns a time at which nothing is due that is not looked at earlier.
func never() time.Time { return time.Now().Add(2 * maxRefreshInterval) }

// inBackground calls work in another goroutine, and then finish in that of the watcher, even after a panic.
func (w *watcher) inBackground(work, finish func()) {
	go func() {
		w.resolver.tasks.Do(lookupTask, work)
		select {
		case w.events <- finish:
		case <-w.lifetime.Done():
		}
	}()
}

// noteResult has the cache published soon.
func (w *watcher) noteResult() {
	w.lastResultAt = time.Now()
	if w.firstUnpublishedAt.IsZero() {
		w.firstUnpublishedAt = w.lastResultAt
	}
}

// publishAt returns when to publish the results that have arrived. They wait briefly for the others, because each update rebuilds a pool.
func (w *watcher) publishAt() time.Time {
	switch {
	case w.firstUnpublishedAt.IsZero():
		return never()
	case w.numBusy == 0:
		return w.lastResultAt
	}
	return earliest(w.lastResultAt.Add(resolutionDelay), w.firstUnpublishedAt.Add(maxPublishDelay))
}

// srvEntry returns the entry of the SRV records, or nil if the watch is for addresses.
func (w *watcher) srvEntry() *watchCacheEntry {
	if w.key.service == "" {
		return nil
	}
	return w.entry(question{w.key.host, dns.TypeSRV})
}

// targets returns the SRV records, or a record with the watched name as its target.
func (w *watcher) targets() []config.Record {
	if srv := w.srvEntry(); srv != nil {
		return srv.answer.srvTargets
	}
	if w.search.isOpen(&w.key) {
		return nil
	}
	return []config.Record{{Target: w.name()}}
}

// addrEntries returns the entries for the addresses of the targets, those for IPv4 first. It evicts those of former targets.
func (w *watcher) addrEntries() (list []*watchCacheEntry) {
	isListed := map[question]bool{}
	for _, qtype := range w.qtypes {
		for _, t := range w.targets() {
			if k := (question{t.Target, qtype}); !isListed[k] {
				isListed[k] = true
				list = append(list, w.entry(k))
			}
		}
	}
	for k, e := range w.cache {
		if !isListed[k] && k.qtype != dns.TypeSRV {
			e.cancel()
			delete(w.cache, k)
		}
	}
	return list
}

// queueDue queues the queries that are due, and sets wakeAt.
func (w *watcher) queueDue() {
	w.wakeAt = never()
	addrs := w.addrEntries()
	for _, e := range w.cache {
		w.checkOverdue(e)
	}
	horizon := w.batchHorizon()
	srv := w.srvEntry()
	if srv == nil {
		w.searchIfDue(len(addrs) > 0 && !time.Now().Before(addrs[0].dueAt(horizon)))
		w.queueIfDue(addrs, horizon)
		return
	}
	w.queueIfDue([]*watchCacheEntry{srv}, horizon)
	if headStartEnd := srv.runningSince.Add(srvHeadStart + srv.latency); srv.isExpected() && time.Now().Before(headStartEnd) {
		w.wakeAt = earliest(w.wakeAt, headStartEnd)
		return
	}
	w.queueIfDue(addrs, horizon)
}

// batchHorizon returns the time up to which expiring entries are refreshed now. They are a little early if another has expired.
func (w *watcher) batchHorizon() time.Time {
	now := time.Now()
	for _, e := range w.cache {
		if !e.isBusy() && !now.Before(e.refreshAt) {
			return now.Add(minRefreshInterval / 2)
		}
	}
	return now
}

// queueIfDue queues those of entries that expire before horizon or are requested.
func (w *watcher) queueIfDue(entries []*watchCacheEntry, horizon time.Time) {
	for _, e := range entries {
		if dueAt := e.dueAt(horizon); time.Now().Before(dueAt) {
			w.wakeAt = earliest(w.wakeAt, dueAt)
			continue
		}
		w.enqueue(e)
	}
}
