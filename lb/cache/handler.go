package cache

import (
	"net/http"
	"time"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// Fetch implements request.Fetcher. It serves r from the cache or fetches it from the upstream.
func (c *Cache) Fetch(r *request.Request) (request.ResponseBody, request.Action) {
	z, ok := c.resolveZone(r)
	if !ok {
		return nil, r.Reject(http.StatusInternalServerError)
	}
	if z == nil {
		return c.fetchUncached(r)
	}
	if c.setProxyHost != nil {
		c.setProxyHost(r)
	}
	if r.Explanation != nil {
		return c.explain(r, z)
	}
	// $request_method is the client's, and must not turn a subrequest's GET into a purge.
	if anyTrue(c.purge, r) && r.MethodID == r.Main().MethodID {
		return nil, c.purgeKey(r, z)
	}
	if !c.cachesMethod(r.MethodID) {
		return c.fetchUncacheableMethod(r, z)
	}
	if err := r.Body.Buffer(c.bodyBuffering); err != nil { // the key may include the request body
		return nil, r.RejectBody(err)
	}
	if c.slicing && r.MethodID != request.MethodPost {
		return c.fetchSliced(r, z)
	}
	l := lookup{c: c, r: r, z: z, now: r.Start.Unix()}
	return l.fetch()
}

// fetchUncached fetches a response while proxy_cache is off. slice and proxy_force_ranges still apply.
func (c *Cache) fetchUncached(r *request.Request) (request.ResponseBody, request.Action) {
	if c.slicesUncached && r.Explanation == nil && (r.MethodID == request.MethodGet || r.MethodID == request.MethodHead) {
		return c.fetchSliced(r, nil)
	}
	body, action := c.next.Fetch(r)
	if body == nil {
		return nil, action
	}
	return c.applyForcedRanges(r, body)
}

// fetch serves the stored response if it is usable, and otherwise fetches from the upstream.
func (l *lookup) fetch() (request.ResponseBody, request.Action) {
	c, r := l.c, l.r
	l.keyText = c.cacheKey(r)
	if r.Cache.Slice != nil && !c.keyIncludesSlice {
		keyText := append(r.Arena().Scratch(), l.keyText...)
		l.keyText = r.Arena().Commit(append(keyText, r.Cache.Slice...))
	}
	r.Cache.Key = l.keyText
	if len(l.keyText) > store.MaxKeyLen {
		return l.passThrough(request.CacheMiss, KeyTooLong)
	}
	l.mainKey = store.KeyOf(l.keyText)
	l.parseRequestControl()
	if anyTrue(c.bypass, r) {
		return l.fetchAndStore(request.CacheBypass)
	}
	for attempt := 0; ; attempt++ {
		// Hit: a usable response is stored.
		e := l.findEntry()
		if e != nil {
			switch use := c.checkFreshness(e.Meta(), &l.requestControl, l.now); use {
			case useFresh:
				return l.serveEntry(e, request.CacheHit)
			case useMaxStale:
				return l.serveEntry(e, request.CacheStale)
			default:
				l.entry = e
				if body, action, done := l.tryServeStale(use); done {
					return body, action
				}
			}
		} else if body, action, done := l.serveFromParts(); done {
			return body, action
		} else if l.requestControl.onlyIfCached {
			l.releaseStored()
			return nil, r.Reject(http.StatusGatewayTimeout)
		} else if tooFewUses := c.MinUses > 1 && l.z.CountUse(l.mainKey, l.now) < c.MinUses; tooFewUses && attempt == 0 {
			return l.passThrough(request.CacheMiss, TooFewUses)
		}
		// Miss or stale: with the cache lock, concurrent requests share one fetch.
		switch l.acquireLock() {
		case lockRetry:
			l.releaseStored()
			l.now = time.Now().Unix()
			continue
		case lockTimeout:
			return l.passThrough(l.missStatus(), LockTimedOut)
		case lockClientClosed:
			return nil, l.abortClientClosed()
		case lockShare:
			if body, action, ok := l.serveShared(); ok {
				return body, action
			}
			l.releaseStored()
			l.now = time.Now().Unix()
			continue
		}
		return l.fetchAndStore(l.missStatus())
	}
}

// statusClientClosedRequest is the status logged when the client disconnects.
const statusClientClosedRequest = 499

// abortClientClosed ends a request whose client disconnected while waiting for the cache lock.
func (l *lookup) abortClientClosed() request.Action {
	l.releaseStored()
	l.r.Response.Aborted = true
	return l.r.Reject(statusClientClosedRequest)
}

// parseRequestControl parses the client's Cache-Control header, falling back to Pragma. nginx ignores both. They do not
// apply to subrequests.
func (l *lookup) parseRequestControl() {
	h := &l.r.Header
	l.requestControl = emptyCacheControl()
	if !l.c.rfc || l.r.Depth > 0 {
		return
	}
	if h.Has(request.HeaderCacheControl) {
		l.requestControl = parseCacheControl(h)
	} else if v, ok := h.Get(request.HeaderPragma); ok && listContains(v, []byte("no-cache")) {
		l.requestControl.noCache = true
	}
}

// missStatus returns the cache status of a request that must be fetched: EXPIRED or MISS.
func (l *lookup) missStatus() request.CacheStatus {
	if l.entry != nil {
		return request.CacheExpired
	}
	return request.CacheMiss
}

// tryServeStale handles an entry that has expired or that the client wants revalidated. If allowed, it serves the entry
// while it is being updated. The last result reports whether the request was handled.
func (l *lookup) tryServeStale(why usability) (request.ResponseBody, request.Action, bool) {
	c, m := l.c, l.entry.Meta()
	if why == useRevalidate || l.requestControl.noCache || l.requestControl.maxAge >= 0 {
		return nil, 0, false
	}
	if l.requestControl.onlyIfCached {
		l.releaseStored()
		return nil, l.r.Reject(http.StatusGatewayTimeout), true
	}
	inStaleWindow := l.now < m.StaleWhileRevalidate
	if !c.canServeStale(m, c.servesStaleWhileUpdating(), m.StaleWhileRevalidate, l.now) {
		return nil, 0, false
	}
	if l.z.fetches.isFetching(l.key, time.Now(), c.LockAge) {
		body, action := l.serveEntry(l.detachEntry(), request.CacheUpdating)
		return body, action, true
	}
	if (c.Background || inStaleWindow && c.backgroundOnStaleWhileRevalidate) && l.startRefresh() {
		body, action := l.serveEntry(l.detachEntry(), request.CacheStale)
		return body, action, true
	}
	return nil, 0, false
}

// detachEntry transfers ownership of the stale entry to the caller.
func (l *lookup) detachEntry() *store.Entry {
	e := l.entry
	l.entry = nil
	return e
}

// lockResult is the outcome of trying to acquire the cache lock for a key.
type lockResult uint8

const (
	lockFetch        lockResult = iota // fetch, with or without holding the lock
	lockShare                          // read the response that another request is fetching
	lockRetry                          // repeat the cache lookup
	lockTimeout                        // proxy_cache_lock_timeout expired
	lockClientClosed                   // the client disconnected
)

// acquireLock joins the in-flight fetch for the key, or starts one.
func (l *lookup) acquireLock() lockResult {
	c := l.c
	shouldWait := c.Lock || l.entry != nil && c.rfc && l.requestControl.forcesRevalidation()
	if !shouldWait && l.entry == nil {
		return lockFetch // one fetch per request, as in nginx
	}
	now := time.Now()
	if l.lockWaitStart.IsZero() {
		l.lockWaitStart = now
	}
	f, acquired := l.z.fetches.acquire(l.key, now, c.LockAge)
	if acquired {
		l.inflight, l.lockKey = f, l.key
		return lockFetch
	}
	if !shouldWait {
		return lockFetch
	}
	limit := c.LockTimeout - now.Sub(l.lockWaitStart)
	if limit <= 0 {
		return lockTimeout
	}
	switch waitForSignal(l.r, f.decided, min(limit, c.LockAge-f.idleTime(now))) {
	case waitClientClosed:
		return lockClientClosed
	case waitTimedOut:
		return lockRetry
	}
	switch {
	case f.fill != nil:
		l.inflight = f
		return lockShare
	case f.retry:
		return lockRetry
	}
	return lockFetch // the other request's response cannot be shared
}

// forcesRevalidation reports whether the request's directives can rule out a fresh response.
func (c *cacheControl) forcesRevalidation() bool {
	return c.noCache || c.maxAge >= 0 || c.minFresh >= 0
}

// fetchUncacheableMethod forwards a request whose method is not cached. A successful unsafe request invalidates the
// stored response (RFC 9111, 4.4).
func (c *Cache) fetchUncacheableMethod(r *request.Request, z *Zone) (request.ResponseBody, request.Action) {
	keyText := c.cacheKey(r)
	body, action := c.next.Fetch(r)
	if body == nil || !c.rfc || isSafeMethod(r.MethodID) || len(keyText) > store.MaxKeyLen {
		return body, action
	}
	if s := r.Response.Status; s >= 200 && s < 400 {
		z.invalidate(keyText)
	}
	return body, action
}

// isSafeMethod reports whether a method is read-only. Unknown methods are unsafe.
func isSafeMethod(v request.MethodID) bool {
	return v == request.MethodGet || v == request.MethodHead || v == request.MethodOptions || v == request.MethodTrace
}
