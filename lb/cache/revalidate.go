package cache

import (
	"bytes"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

// serveRevalidated serves the stored response after a 304 and renews its lifetime.
func (l *lookup) serveRevalidated(body request.ResponseBody) (request.ResponseBody, request.Action) {
	r, e := l.r, l.detachEntry()
	body.Close()
	old := e.Meta()
	if tag, ok := r.Upstream.Get(request.HeaderETag); ok && len(old.ETag) > 0 && !weakETagMatch(tag, old.ETag) {
		// The 304 refers to a different version, so the stored one is useless.
		l.z.Delete(e)
		e.Release()
		r.FetchOptions, r.Cache.ETag, r.Cache.LastModified = request.FetchOptions{}, nil, nil
		return l.fetchAndStore(request.CacheExpired)
	}
	var header *request.Header
	var reason []byte
	if l.c.rfc {
		header, reason = mergeNotModified(old.Header, &r.Upstream)
	} else {
		header = l.c.renewalHeader(old.Header, &r.Upstream, time.Now().Unix())
	}
	m, why := l.buildMeta(header, old.Status)
	switch {
	case why != Stored: // it may still be served this once
		// Only the backend may evict the entry, not a client's headers or a missing lifetime.
		if why != RequestNoStore && why != RequestHasAuthorization && why != NoLifetime {
			l.z.Delete(e)
		}
		l.finishFetch(true)
		l.explainNotStored(why)
		return l.serveEntry(e, request.CacheRevalidated)
	case l.c.rfc:
		m.Header = encodeHeader(nil, reason, header, l.omitHeaders[:]...)
	default:
		m.Header, m.ETag, m.LastModified = old.Header, old.ETag, old.LastModified
		m.Flags = old.Flags
	}
	m.Vary, m.Variant = old.Vary, old.Variant
	next := l.z.Update(e, m, l.pending)
	e.Release()
	l.finishFetch(true)
	return l.serveEntry(next, request.CacheRevalidated)
}

// renewalHeader returns the headers that give an entry its next lifetime with proxy_cache_rfc off. As in nginx they are
// those of the 304 if it specifies a lifetime, and otherwise the stored ones.
func (u *policy) renewalHeader(stored []byte, notModified *request.Header, now int64) *request.Header {
	k := &candidate{header: notModified, now: now}
	c := u.responseCacheControl(k)
	_, accel := u.accelExpires(k)
	from := notModified
	if !accel && c.maxAge < 0 && c.sMaxAge < 0 && !c.noStore && !c.noCache && !c.private &&
		!(notModified.Has(request.HeaderExpires) && u.honors(request.HeaderExpires)) {
		from = &request.Header{}
		decodeHeader(from, stored)
	}
	header := &request.Header{}
	for i := range from.Fields {
		switch f := &from.Fields[i]; f.ID {
		case request.HeaderExpires: // skip a past stored date, so that proxy_cache_valid applies
			if at, _ := request.ParseDate(from.Value(f)); from == notModified || at.Unix() > now {
				header.Add(from.Name(f), from.Value(f))
			}
		case request.HeaderCacheControl, request.HeaderXAccelExpires, request.HeaderLastModified:
			header.Add(from.Name(f), from.Value(f))
		}
	}
	return header
}

// weakETagMatch compares entity tags, ignoring the W/ prefix.
func weakETagMatch(a, b []byte) bool {
	return bytes.Equal(bytes.TrimPrefix(a, []byte("W/")), bytes.TrimPrefix(b, []byte("W/")))
}

// startRefresh starts a background update of the stored response, unless one is running. It returns false if the
// request's method cannot be repeated.
func (l *lookup) startRefresh() bool {
	if l.r.MethodID != request.MethodGet && l.r.MethodID != request.MethodHead {
		return false
	}
	f, acquired := l.z.fetches.acquire(l.key, time.Now(), l.c.LockAge)
	if !acquired {
		return true // already in progress
	}
	bg := &lookup{
		c: l.c, r: l.r.CloneDetached(), z: l.z, keyText: bytes.Clone(l.keyText), mainKey: l.mainKey, key: l.key, now: l.now,
		requestControl: emptyCacheControl(), inflight: f, lockKey: l.key,
	}
	bg.r.Cache.Slice = bytes.Clone(l.r.Cache.Slice)
	bg.r.Out = &refreshOut{group: &l.z.refreshes}
	bg.background = true
	release := l.r.Location.Retain()
	if !l.z.refreshes.add() {
		bg.finishFetch(true)
		release()
		return true // the zone is closing
	}
	group := &l.z.refreshes
	go func() {
		defer release() // may close the zone, which waits for wg, so it runs last
		defer group.wg.Done()
		_ = bg.r.RunWithRecover(bg.refresh) // errors are already logged
	}()
	return true
}

// refresh fetches a response only to update the cache.
func (l *lookup) refresh() error {
	defer l.finishFetch(true) // release waiters even after a panic
	l.entry = l.z.Get(l.key, l.keyText, l.now)
	l.r.MethodID = request.MethodGet
	body, _ := l.fetchAndStore(request.CacheExpired)
	if body != nil {
		body.Close()
	}
	return nil
}

// refreshGroup tracks a zone's background updates.
type refreshGroup struct {
	wg      sync.WaitGroup
	mu      sync.Mutex
	closed  bool
	cancels map[*refreshOut]func()
}

// add registers a background update. It returns false if the zone is closed.
func (s *refreshGroup) add() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.wg.Add(1)
	return true
}

// cancelAndWait cancels all background updates and waits for them to end.
func (s *refreshGroup) cancelAndWait() {
	s.mu.Lock()
	s.closed = true
	for _, cancel := range s.cancels {
		cancel()
	}
	s.mu.Unlock()
	s.wg.Wait()
}

// refreshOut is the Out of a background update. It reports a client disconnect when the zone closes.
type refreshOut struct {
	request.DiscardWriter
	group *refreshGroup
}

// Watch implements request.ResponseWriter.
func (o *refreshOut) Watch(cancel func()) {
	o.group.mu.Lock()
	defer o.group.mu.Unlock()
	if o.group.closed {
		cancel()
		return
	}
	if o.group.cancels == nil {
		o.group.cancels = map[*refreshOut]func(){}
	}
	o.group.cancels[o] = cancel
}

// Unwatch implements request.ResponseWriter.
func (o *refreshOut) Unwatch() {
	o.group.mu.Lock()
	delete(o.group.cancels, o)
	o.group.mu.Unlock()
}
