package discovery

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
)

// searchDomainTimeout limits the lookup of a name in one search domain.
const searchDomainTimeout = 5 * time.Second

// withSearch returns k with the search domains that apply to host.
func (k cacheKey) withSearch(host string, conf *config.Resolver) cacheKey {
	if !strings.HasSuffix(host, ".") {
		k.search = conf.Search
		k.ndots = conf.NDots
	}
	return k
}

// candidates returns the names to try, in the order of resolv.conf(5).
func (k cacheKey) candidates() (names []string) {
	relative := strings.TrimSuffix(k.host, ".")
	for domain := range strings.SplitSeq(k.search, ",") {
		if name, ok := canonicalName(relative + "." + domain); ok && name != k.host {
			names = append(names, name)
		}
	}
	if strings.Count(relative, ".") >= k.ndots {
		return slices.Insert(names, 0, k.host)
	}
	return append(names, k.host)
}

// SearchResult describes a search for a name in the domains of a resolver.
type SearchResult struct {
	Key       SearchKey
	FoundName string   // the absolute name, if there is one
	Skipped   []string // the earlier candidates whose lookups have failed
	Err       error    // the first of those failures
}

// search resolves the first candidate that has addresses. A broken search domain does not hide the later ones, but if none has the
// name, the result is that failure instead of NotFound. The search ends at a candidate in foundBefore that fails, because a later one
// would be another service.
func (l *lookup) search(ctx context.Context, k cacheKey, foundBefore ...string) (search SearchResult, result lookupResult) {
	search.Key = k.searchKey()
	for _, name := range k.candidates() {
		got := l.resolveAddrs(ctx, name, searchDomainTimeout)
		hasFailed := got.err != nil && got.hasFailed
		if got.err == nil || (hasFailed && slices.Contains(foundBefore, name)) {
			search.FoundName = name
			return search, got
		}
		if hasFailed {
			search.Skipped = append(search.Skipped, name)
			search.Err = cmp.Or(search.Err, got.err)
		}
		if ctx.Err() != nil {
			return search, got
		}
		if !result.hasFailed {
			result = got
		}
	}
	return search, result
}

// resolveOrSearch performs the queries of Lookup.
func (r *Resolver) resolveOrSearch(ctx context.Context, l *lookup, k cacheKey) lookupResult {
	if k.search == "" {
		return l.resolveAddrs(ctx, k.host, 0)
	}
	search, got := l.search(ctx, k, r.FoundNames.lastLookup(k.searchKey()))
	if got.err == nil {
		r.FoundNames.setLookup(search.Key, search.FoundName)
	}
	return got
}

// name returns the name whose records the watcher follows.
func (w *watcher) name() string { return cmp.Or(w.search.FoundName, w.key.host) }

// watchSearch is the state of a watcher's searches. They run beside the queries for the name that was found last.
type watchSearch struct {
	SearchResult // its FoundName is the last one that was found
	askedAt      time.Time
	endedSeq     uint64 // see watcher.seq; 0 before the first result

	isRunning    bool
	runningSince time.Time
	failures     int // in a row, while the search is open
	retryAt      time.Time
}

// isOpen reports whether the name to follow is not known yet, or a failure leaves open whether it exists.
func (s *watchSearch) isOpen(k *watchKey) bool {
	return k.search != "" && s.FoundName == "" && (s.endedSeq == 0 || s.Err != nil)
}

func (s *watchSearch) isOverdue() bool {
	return s.isRunning && time.Since(s.runningSince) >= stallTimeout
}

// searchIfDue looks for the search domain that has the watched name, if that is open or its addresses are being refreshed.
func (w *watcher) searchIfDue(isRefreshing bool) {
	s := &w.search
	switch {
	case w.key.search == "" || s.isRunning:
		return
	case s.isOpen(&w.key) && time.Now().Before(s.retryAt):
		w.wakeAt = earliest(w.wakeAt, s.retryAt)
		return
	case !s.isOpen(&w.key) && !isRefreshing:
		return
	}
	s.isRunning = true
	s.runningSince = time.Now()
	w.numBusy++
	foundBefore := []string{s.FoundName, w.resolver.FoundNames.Get(w.key.searchKey())}
	result := SearchResult{Key: w.key.searchKey(), FoundName: cmp.Or(foundBefore...), Err: errPanicked}
	work := func() {
		ctx, cancel := context.WithTimeout(w.lifetime, w.query.Timeout)
		defer cancel()
		result, _ = w.resolver.newLookup(w.query.Resolver, w.query.Timeout).search(ctx, w.key.cacheKey, foundBefore...)
		result.FoundName = cmp.Or(result.FoundName, cmp.Or(foundBefore...)) // if no domain has the name, the previous one stays
	}
	w.inBackground(work, func() { w.endSearch(result) })
}

func (w *watcher) endSearch(result SearchResult) {
	w.seq++
	w.numBusy--
	s := &w.search
	*s = watchSearch{SearchResult: result, askedAt: s.runningSince, endedSeq: w.seq, failures: s.failures + 1}
	if s.isOpen(&w.key) {
		s.retryAt = time.Now().Add(w.retryDelay(s.failures))
	} else {
		s.failures = 0
	}
	w.queueIfDue(w.addrEntries(), time.Now()) // those of a new name, which needs no further search
	w.noteResult()
}
