package cache

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// passThrough fetches the response for the unmodified request and does not store it.
func (l *lookup) passThrough(s request.CacheStatus, reason Reason) (request.ResponseBody, request.Action) {
	l.finishFetch(false)
	l.releaseStored()
	l.r.Cache.Status = s
	body, action := l.fetchUnstored()
	if body != nil {
		l.explainNotStored(reason)
	}
	return body, action
}

// fetchUnstored fetches the response, or the current slice of it, without storing it.
func (l *lookup) fetchUnstored() (request.ResponseBody, request.Action) {
	l.r.FetchOptions = request.FetchOptions{Range: l.r.Cache.Slice}
	body, action := l.c.next.Fetch(l.r)
	l.r.FetchOptions = request.FetchOptions{}
	if body == nil {
		return nil, action
	}
	return l.c.applyForcedRanges(l.r, body)
}

// explainNotStored logs why the response is not stored, for `weir explain` and the debug log.
func (l *lookup) explainNotStored(reason Reason) {
	if l.r.ExplainEnabled() {
		l.r.Explainf("cache %q: not stored: %v", l.z.Name(), reason)
	}
}

// registerPending tells the store that a fetch is about to start, so that a concurrent purge can cancel storing its
// response.
func (l *lookup) registerPending() {
	before := l.pending
	l.pending = l.z.AddPending(l.mainKey, l.keyText)
	if l.inflight != nil {
		l.z.fetches.setPending(l.inflight, l.pending)
	}
	if before != nil {
		before.End()
	}
}

// finishFetch releases the cache lock, if this request holds it, and ends the pending registration.
func (l *lookup) finishFetch(retry bool) {
	if l.inflight != nil {
		l.z.fetches.release(l.lockKey, l.inflight, retry)
		l.inflight = nil
	}
	if l.pending != nil {
		l.pending.End()
		l.pending = nil
	}
}

// fetchAndStore fetches the response and stores it if it is cacheable.
func (l *lookup) fetchAndStore(s request.CacheStatus) (request.ResponseBody, request.Action) {
	c, r := l.c, l.r
	switch {
	case r.MethodID == request.MethodHead && !c.ConvertHead:
		return l.passThrough(s, HeadResponse)
	case c.MaxRangeOffset >= 0 && !l.background && c.exceedsMaxRangeOffset(r):
		return l.passThrough(s, RangeBeyondMaxOffset)
	}
	l.status, r.Cache.Status = s, s
	conditional := l.setFetchOptions()
	l.registerPending()
	body, action := c.next.Fetch(r)
	r.FetchOptions = request.FetchOptions{IgnoreClientAbort: !l.background} // only this option still matters for the body
	if body == nil {
		return l.handleFetchError(action)
	}
	if conditional && r.Response.Status == http.StatusNotModified {
		return l.serveRevalidated(body)
	}
	if l.entry != nil && l.canServeStaleOn(useStaleForStatus(r.Response.Status)) {
		body.Close()
		l.finishFetch(true)
		return l.serveEntry(l.detachEntry(), request.CacheStale)
	}
	if body = l.mergeWithParts(body); body == nil {
		return l.fetchAndStore(s)
	}
	l.releaseStored()
	return l.storeIfCacheable(body)
}

// setFetchOptions requests the full response from the upstream. If the stored response has validators it makes the
// request conditional, and reports whether it did.
func (l *lookup) setFetchOptions() (conditional bool) {
	c, r := l.c, l.r
	r.FetchOptions = request.FetchOptions{FullResponse: true, ConvertHead: r.MethodID == request.MethodHead, IgnoreClientAbort: !l.background, Range: r.Cache.Slice}
	if l.entry == nil {
		l.requestMissingRange()
		return false
	}
	if !c.rfc && !c.Revalidate {
		return false
	}
	m := l.entry.Meta()
	if len(m.ETag) > 0 {
		r.FetchOptions.ETag = r.Arena().Copy(m.ETag)
	}
	if m.LastModified > 0 {
		at := time.Unix(m.LastModified, 0).UTC()
		r.FetchOptions.LastModified = r.Arena().Commit(at.AppendFormat(r.Arena().Scratch(), http.TimeFormat))
	}
	r.Cache.ETag, r.Cache.LastModified = r.FetchOptions.ETag, r.FetchOptions.LastModified
	return r.FetchOptions.ETag != nil || r.FetchOptions.LastModified != nil
}

// handleFetchError handles a fetch that produced no response. It serves the stale entry if that is allowed.
func (l *lookup) handleFetchError(action request.Action) (request.ResponseBody, request.Action) {
	l.finishFetch(true)
	r := l.r
	r.FetchOptions = request.FetchOptions{}
	if l.entry == nil || r.FetchFailure == request.FailureNone {
		l.releaseStored()
		return nil, action
	}
	if l.canServeStaleOn(useStaleForError(r.FetchFailure)) {
		return l.serveEntry(l.detachEntry(), request.CacheStale)
	}
	strict := l.c.rfc && l.entry.Meta().Flags&(flagMustRevalidate|flagSMaxAge|flagNoCache) != 0
	if l.releaseStored(); strict { // RFC 9111, 5.2.2.2
		return nil, r.Reject(http.StatusGatewayTimeout)
	}
	return nil, action
}

// canServeStaleOn reports whether the stale entry may be served after the given failure.
func (l *lookup) canServeStaleOn(failure config.UseStale) bool {
	c, m := l.c, l.entry.Meta()
	until := m.StaleIfError
	if failure&staleIfErrorFailures == 0 {
		until = 0
	}
	return failure != 0 && c.canServeStale(m, c.UseStale&failure != 0, until, l.now)
}

// staleIfErrorFailures are the failures that stale-if-error covers (RFC 5861, 4).
const staleIfErrorFailures = config.StaleError | config.StaleTimeout | config.StaleInvalidHeader | config.StaleHTTP500 |
	config.StaleHTTP502 | config.StaleHTTP503 | config.StaleHTTP504

func useStaleForError(f request.FetchFailure) config.UseStale {
	switch f {
	case request.FailureTimeout:
		return config.StaleTimeout
	case request.FailureInvalid:
		return config.StaleInvalidHeader
	}
	return config.StaleError
}

func useStaleForStatus(status int) config.UseStale {
	switch status {
	case 500:
		return config.StaleHTTP500
	case 502:
		return config.StaleHTTP502
	case 503:
		return config.StaleHTTP503
	case 504:
		return config.StaleHTTP504
	case 403:
		return config.StaleHTTP403
	case 404:
		return config.StaleHTTP404
	case 429:
		return config.StaleHTTP429
	}
	return 0
}

// servesStaleWhileUpdating reports whether proxy_cache_use_stale includes "updating".
func (c *Cache) servesStaleWhileUpdating() bool { return c.UseStale&config.StaleUpdating != 0 }

// storeIfCacheable stores a cacheable response while it streams to the client.
func (l *lookup) storeIfCacheable(body request.ResponseBody) (request.ResponseBody, request.Action) {
	if span, total := l.storablePart(l.r.Response.Status); total > 0 && span.Len() == total { // the range covers the whole body
		l.r.Response.Status, l.r.Response.Reason, l.r.Response.Length = http.StatusOK, nil, total
		l.r.Upstream.SkipID(request.HeaderContentRange)
		l.upstreamSentRange = true
	}
	m, reason := l.buildMeta(&l.r.Upstream, l.r.Response.Status)
	if reason == Stored && l.isUnbuffered() {
		reason = Unbuffered
	}
	if reason == Stored && (anyTrue(l.c.noStore, l.r) || l.r.Failed()) {
		reason = ProxyNoCache
	}
	if reason != Stored {
		return l.serveUnstored(body, reason)
	}
	m.Header = encodeHeader(l.r.Arena().Scratch(), l.r.Response.Reason, &l.r.Upstream, l.omitHeaders[:]...)
	m.Header = l.r.Arena().Commit(m.Header)
	return l.startFill(body, m)
}

// startFill creates the cache entry and returns a body that writes to it as it is read.
func (l *lookup) startFill(body request.ResponseBody, m store.Meta) (request.ResponseBody, request.Action) {
	length := l.r.Response.Length
	if isBodylessStatus(m.Status) {
		length = 0
	}
	key, ok := l.storageKey(&m)
	if !ok {
		return l.serveUnstored(body, PartialResponse)
	}
	fill, err := l.z.Begin(store.FillOptions{Key: key, KeyText: l.keyText, Meta: m, Length: length, Pending: l.pending})
	switch {
	case errors.Is(err, store.ErrPurged):
		l.finishFetch(true) // waiters may retry; their response can be stored
		return l.serveUnstored(body, Purged)
	case errors.Is(err, store.ErrTooLarge):
		return l.serveUnstored(body, TooLarge)
	case err != nil:
		return l.serveUnstored(body, StoreFailed)
	}
	if l.inflight != nil && l.needsPartKey(&m) { // waiters may need another range, or the full response
		l.z.fetches.release(l.lockKey, l.inflight, false)
		l.inflight = nil
	}
	f := &fillingBody{ResponseBody: body, fill: fill, l: *l}
	l.pending = nil // f owns it now
	if l.inflight != nil {
		l.z.fetches.setFill(l.inflight, fill)
		l.inflight = nil // f owns it now
	}
	return l.applyConditions(dropBodyForHEAD(l.r, f), fill.Meta(), length)
}

// dropBodyForHEAD keeps a HEAD client from waiting for the body of the GET that was sent upstream.
func dropBodyForHEAD(r *request.Request, body request.ResponseBody) request.ResponseBody {
	if r.MethodID == request.MethodHead {
		return &rangeBody{ResponseBody: body}
	}
	return body
}

func isBodylessStatus(status int) bool {
	return status == http.StatusNoContent || status == http.StatusNotModified
}

// serveUnstored forwards a response that is not stored. The upstream request omitted the client's conditional and Range
// headers, so they are still evaluated here.
func (l *lookup) serveUnstored(body request.ResponseBody, reason Reason) (request.ResponseBody, request.Action) {
	l.finishFetch(false)
	l.explainNotStored(reason)
	l.r.FetchOptions.IgnoreClientAbort = false
	m := store.Meta{Status: l.r.Response.Status, Flags: rangeFlags(&l.r.Upstream)}
	if l.upstreamSentRange {
		m.Flags = flagAcceptRanges
	}
	if m.Flags == 0 { // each range costs a full upstream response, so require Accept-Ranges
		m.Flags = flagNoRanges
	}
	setValidators(&m, &l.r.Upstream)
	return l.applyConditions(dropBodyForHEAD(l.r, body), &m, l.r.Response.Length)
}

// isUnbuffered reports whether buffering is off for the response, which prevents caching it.
func (l *lookup) isUnbuffered() bool {
	if v, ok := l.r.Upstream.Get(request.HeaderXAccelBuffering); ok && l.c.honors(request.HeaderXAccelBuffering) {
		if request.EqualFold(v, []byte("no")) {
			return true
		}
		if request.EqualFold(v, []byte("yes")) {
			return false
		}
	}
	return !l.c.buffering
}

// buildMeta decides whether a response is cacheable and, if so, returns its metadata.
func (l *lookup) buildMeta(header *request.Header, status int) (m store.Meta, reason Reason) {
	l.now = time.Now().Unix()
	k := candidate{
		status: status, header: header, hasAuthorization: l.hasAuthorization(), requestControl: l.requestControl, now: l.now,
		hasValidator:   header.Has(request.HeaderETag) || header.Has(request.HeaderLastModified),
		isStorablePart: l.r.Cache.Slice != nil,
	}
	if _, total := l.storablePart(status); total > 0 {
		k.isStorablePart = true
	}
	t, reason := l.c.evaluate(&k)
	if reason != Stored {
		return m, reason
	}
	l.omitHeaders = t.omitHeaders
	m = store.Meta{Status: status, StoredAt: l.now}
	t.copyTo(&m)
	setValidators(&m, header)
	if !l.c.honors(request.HeaderVary) {
		return m, Stored
	}
	if m.Vary, reason = joinVary(l.r.Arena(), header); reason == Stored && m.Vary != nil {
		m.Variant = variantDigest(l.r, m.Vary)
	}
	return m, reason
}

// hasAuthorization reports whether the request's Authorization header restricts storing (RFC 9111, 3.5). A subrequest
// is exempt, as in nginx, unless its key would share the response with every other client.
func (l *lookup) hasAuthorization() bool {
	r := l.r
	return r.Header.Has(request.HeaderAuthorization) && !r.HiddenHeaders.Has(request.HeaderAuthorization) && (r.Depth == 0 || l.c.keyIsURL)
}

func setValidators(m *store.Meta, header *request.Header) {
	v := validatorsFromHeader(header)
	if m.ETag = v.ETag; !v.LastModified.IsZero() {
		m.LastModified = v.LastModified.Unix()
	}
}

// storageKey returns the key to store a response under: the main key, or a variant key if another variant already has
// the main one. ok is false for a partial response that cannot be stored.
func (l *lookup) storageKey(m *store.Meta) (key store.Key, ok bool) {
	if l.needsPartKey(m) {
		value, _ := l.r.Upstream.Get(request.HeaderContentRange)
		return l.partKey(m, value)
	}
	if m.Vary == nil {
		return l.mainKey, true
	}
	e := l.z.Get(l.mainKey, l.keyText, l.now)
	if e == nil {
		return l.mainKey, true
	}
	defer e.Release()
	if string(e.Meta().Vary) == string(m.Vary) && e.Meta().Variant != m.Variant {
		return l.mainKey.Variant(m.Variant), true
	}
	return l.mainKey, true
}

// fillingBody is a response body that is written to the cache as it streams to the client.
type fillingBody struct {
	request.ResponseBody
	fill  *store.Fill
	l     lookup
	bytes int64
	ended bool // the fill was committed or aborted
}

// Next implements request.ResponseBody.
func (f *fillingBody) Next() (request.Chunk, error) {
	p, err := f.ResponseBody.Next()
	switch {
	case f.ended:
	case err == io.EOF:
		f.finish(f.fill.Commit() == nil)
	case err != nil:
		stored := f.commitPartial()
		if !stored {
			f.fill.Abort()
		}
		if f.finish(false); !stored {
			f.l.explainNotStored(Truncated)
		}
	default:
		f.bytes += int64(len(p.Bytes))
		if f.l.inflight != nil && len(p.Bytes) > 0 {
			f.l.inflight.recordProgress()
		}
		_, writeErr := f.fill.Write(p.Bytes)
		if writeErr != nil {
			f.fill.Abort()
			f.finish(false)
			f.l.explainNotStored(StoreFailed)
		}
	}
	return p, err
}

// finish wakes the requests that are waiting for this response.
func (f *fillingBody) finish(stored bool) {
	f.ended = true
	if f.l.inflight != nil {
		f.l.inflight.stored = stored
	}
	f.l.finishFetch(true)
	if stored {
		f.removeCoveredParts()
		f.l.z.recordStored(f.l.status, f.bytes)
	}
}

// Close implements request.ResponseBody. It reads and stores the rest of the body, even if the client disconnected or
// requested only a range.
func (f *fillingBody) Close() {
	for !f.ended {
		if _, err := f.Next(); err != nil {
			break
		}
	}
	f.l.r.FetchOptions = request.FetchOptions{}
	f.l.z.recordResponse(f.l.status, f.l.r.Response.BodySent)
	f.ResponseBody.Close()
}
