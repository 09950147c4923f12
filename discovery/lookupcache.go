package discovery

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
)

const (
	// maxCacheEntries limits the DNS cache, since clients may control the names that are looked up. When the limit is
	// reached, all completed entries are evicted.
	maxCacheEntries = 4096
	// backgroundTimeout limits a query for which no request waits.
	backgroundTimeout = 30 * time.Second
	// lateFamilyWait is how long after its query an address family is waited for, once the addresses of the other have failed.
	lateFamilyWait = 5 * time.Second
)

// lookupCache holds the names that requests have looked up.
type lookupCache struct {
	mu       sync.Mutex
	entries  map[cacheKey]*lookupEntry
	rechecks map[cacheKey]*lookupRecheck
}

// lookupEntry is an in-flight or completed lookup.
type lookupEntry struct {
	lookup  *lookup
	askedAt time.Time
	cancel  context.CancelCauseFunc
	waiters int           // callers waiting for this lookup; guarded by lookupCache.mu
	isUsed  bool          // since the last reload; guarded likewise
	done    chan struct{} // closed once the result is set
	lookupResult
}

// lateFamily is the rest of a lookup whose result has only one address family.
type lateFamily struct {
	wait  func() lookupResult // waits for the other family, and returns the result for both; only storeLateFamily calls it
	done  chan struct{}       // closed once addrs is set
	addrs []netip.Addr        // of both families
}

func (e *lookupEntry) isDone() bool { return isClosed(e.done) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// currentAddrs returns the addresses unless they have expired. e may be nil.
func (e *lookupEntry) currentAddrs() []netip.Addr {
	if e == nil || !e.isDone() || !time.Now().Before(e.expires) {
		return nil
	}
	return e.addrs
}

func lookupKey(host string, conf *config.Resolver) (cacheKey, bool) {
	name, ok := canonicalName(host)
	return newCacheKey(name, conf).withSearch(host, conf), ok
}

// CachedAddrs returns the unexpired cached addresses of a host, without sending a query. The slice is shared and must not be
// modified.
func (r *Resolver) CachedAddrs(host string, conf *config.Resolver) ([]netip.Addr, bool) {
	k, _ := lookupKey(host, conf) // an invalid name has no entry
	c := &r.lookupCache
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[k]
	addrs := e.currentAddrs()
	if len(addrs) == 0 {
		return nil, false
	}
	e.isUsed = true
	return addrs, true
}

// Lookup returns the sorted, non-empty addresses of a host, querying the name servers of conf on a cache miss. The
// slice is shared and must not be modified. The error is an *Error, with code TimedOut if the deadline of ctx passed,
// or the cause of ctx's cancellation.
func (r *Resolver) Lookup(ctx context.Context, host string, conf *config.Resolver) ([]netip.Addr, error) {
	k, ok := lookupKey(host, conf)
	if !ok {
		return nil, &Error{Code: NotFound}
	}
	var timeout time.Duration
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	e := r.acquireLookup(k, conf, timeout)
	select {
	case <-e.done:
		return e.addrs, e.err // even if their TTL is 0
	case <-ctx.Done():
	}
	cause := context.Cause(ctx)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		cause = &Error{Code: TimedOut, Cause: e.lookup.lastError()}
	}
	r.lookupCache.release(k, e, cause)
	return nil, cause
}

// LookupRest is for a request that has failed at all addresses from Lookup. It returns the newest addresses of the host, or nil. If one
// family is still missing, it waits a while for that.
func (r *Resolver) LookupRest(done <-chan struct{}, host string, conf *config.Resolver) []netip.Addr {
	k, _ := lookupKey(host, conf) // an invalid name has no entry
	e := r.lookupCache.get(k)
	if e == nil {
		return nil
	}
	await := func(c <-chan struct{}) bool {
		select {
		case <-c:
		case <-time.After(time.Until(e.askedAt.Add(lateFamilyWait))):
		case <-done:
		}
		return isClosed(c)
	}
	switch {
	case !await(e.done):
		return nil
	case e.late != nil && await(e.late.done):
		return e.late.addrs
	}
	return e.addrs
}

func (c *lookupCache) get(k cacheKey) *lookupEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[k]
}

// acquireLookup returns the cached entry or in-flight lookup for a name, and starts a lookup if there is neither.
func (r *Resolver) acquireLookup(k cacheKey, conf *config.Resolver, timeout time.Duration) *lookupEntry {
	c := &r.lookupCache
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[k]
	switch {
	case e == nil:
	case !e.isDone():
		e.waiters++
		return e
	case time.Now().Before(e.expires):
		e.isUsed = true
		return e
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	e = &lookupEntry{lookup: r.newLookup(conf, timeout), askedAt: time.Now(), cancel: cancel, waiters: 1, isUsed: true, done: make(chan struct{})}
	c.put(k, e)
	go r.runLookup(ctx, k, e)
	return e
}

// runLookup performs the lookup of an entry, and wakes its waiters.
func (r *Resolver) runLookup(ctx context.Context, k cacheKey, e *lookupEntry) {
	defer e.cancel(nil)
	got := failedResult(errPanicked)
	r.tasks.Do(lookupTask, func() { got = r.resolveOrSearch(ctx, e.lookup, k) })
	e.lookupResult = got
	close(e.done)
	r.storeLateFamily(k, e, func() { e.cancel(nil) })
}

// storeLateFamily waits for the address family that the result of e lacks, if any, for as long as that result is of use. cancel must end
// the query.
func (r *Resolver) storeLateFamily(k cacheKey, e *lookupEntry, cancel func()) {
	if e.late == nil {
		return
	}
	defer close(e.late.done)
	usefulUntil := latest(e.expires, e.askedAt.Add(lateFamilyWait))
	ctx, stop := context.WithDeadline(r.background, earliest(usefulUntil, time.Now().Add(backgroundTimeout)))
	defer stop()
	context.AfterFunc(ctx, cancel)
	if r.lateFamilies.acquire() {
		defer r.lateFamilies.release()
	} else {
		stop()
	}
	both := e.late.wait()
	e.late.addrs = both.addrs
	r.lookupCache.store(k, &lookupEntry{lookup: e.lookup, askedAt: e.askedAt, lookupResult: both})
}

// store caches a result for which no request has waited. It replaces neither that of a later query, nor an answer by a failure.
func (c *lookupCache) store(k cacheKey, e *lookupEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.entries[k]
	isFailure := e.err != nil && e.hasFailed
	if isFailure || (before != nil && before.askedAt.After(e.askedAt)) {
		return
	}
	e.keepIncomplete(before.currentAddrs())
	e.isUsed = before != nil && before.isUsed
	e.done = make(chan struct{})
	close(e.done)
	c.put(k, e)
}

// put adds an entry. c.mu must be held.
func (c *lookupCache) put(k cacheKey, e *lookupEntry) {
	if c.entries[k] == nil && len(c.entries) >= maxCacheEntries {
		maps.DeleteFunc(c.entries, func(_ cacheKey, e *lookupEntry) bool { return e.isDone() })
	}
	c.entries[k] = e
}

// release removes a waiter. The last waiter cancels the lookup with the given cause.
func (c *lookupCache) release(k cacheKey, e *lookupEntry, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.waiters--
	if e.waiters > 0 || e.isDone() {
		return
	}
	e.cancel(cause)
	if c.entries[k] == e { // new callers must not join a canceled lookup
		delete(c.entries, k)
	}
}

// lookupRecheck repeats the lookup of a name in the background, while requests use the cached addresses. lookupCache.mu guards it.
type lookupRecheck struct {
	recheckSchedule
	timer      *time.Timer
	numRunning int
}

// RecheckHost reports that an address from Lookup cannot be reached. It does not block. See recheck.go.
func (r *Resolver) RecheckHost(host string, conf *config.Resolver, addr netip.Addr) {
	if k, ok := lookupKey(host, conf); ok {
		r.lookupCache.mu.Lock()
		defer r.lookupCache.mu.Unlock()
		r.requestLookupRecheck(k, conf, addr, &r.lookupRechecks)
	}
}

// recheckLookups rechecks the cached addresses that are in use, and forgets all other results. Otherwise frequent reloads would keep every
// name forever.
func (r *Resolver) recheckLookups() {
	c := &r.lookupCache
	c.mu.Lock()
	defer c.mu.Unlock()
	for k, e := range c.entries {
		if e.isUsed && len(e.currentAddrs()) > 0 {
			e.isUsed = false
			r.requestLookupRecheck(k, e.lookup.conf, netip.Addr{}, &r.reloadRechecks)
		} else if e.isDone() {
			delete(c.entries, k)
		}
	}
}

// requestLookupRecheck calls recheckSchedule.request for a name. lookupCache.mu must be held.
func (r *Resolver) requestLookupRecheck(k cacheKey, conf *config.Resolver, addr netip.Addr, total *recheckBudget) {
	s := r.lookupCache.rechecks[k]
	if s == nil {
		s = &lookupRecheck{}
	}
	s.request(addr, total)
	dueAt, ok := s.next()
	switch {
	case !ok:
	case s.timer == nil:
		r.lookupCache.rechecks[k] = s
		s.timer = time.AfterFunc(time.Until(dueAt), func() { r.tasks.Do(lookupTask, func() { r.recheckLookup(k, conf, s) }) })
	default:
		s.timer.Reset(time.Until(dueAt))
	}
}

func (r *Resolver) recheckLookup(k cacheKey, conf *config.Resolver, s *lookupRecheck) {
	c := &r.lookupCache
	if r.background.Err() != nil || !c.beginRecheck(k, s) {
		return
	}
	end := sync.OnceFunc(func() { c.endRecheck(s) })
	defer end()
	ctx, cancel := context.WithTimeout(r.background, backgroundTimeout)
	defer cancel()
	e := lookupEntry{lookup: r.newLookup(conf, backgroundTimeout), askedAt: time.Now()}
	e.lookupResult = r.resolveOrSearch(ctx, e.lookup, k)
	c.store(k, new(e))
	end() // a silent family must not hold up the next recheck
	r.storeLateFamily(k, &e, cancel)
}

// beginRecheck reports whether to look a name up now, and sets the timer for the next time.
func (c *lookupCache) beginRecheck(k cacheKey, s *lookupRecheck) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	begins := s.take() && s.numRunning < maxOverlappingQueries
	if begins {
		s.numRunning++
	}
	if dueAt, ok := s.next(); ok {
		s.timer.Reset(time.Until(dueAt))
	} else if c.rechecks[k] == s {
		delete(c.rechecks, k)
	}
	return begins
}

func (c *lookupCache) endRecheck(s *lookupRecheck) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.numRunning--
}
