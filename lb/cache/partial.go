package cache

import (
	"bytes"
	"crypto/md5"
	"math"
	"net/http"
	"slices"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// An incomplete response is stored as a part (RFC 9111, 3.3), which serves the ranges it contains. For any other
// request the missing bytes are fetched, and the full response then replaces the parts.

// maxParts limits the stored parts per response, because every request without a full entry reads the headers of all
// parts. Use the slice directive for responses that are read in many ranges.
const maxParts = 32

// isStrongETag reports whether tag is a strong validator, which is required for combining parts (RFC 9110, 8.8.3).
func isStrongETag(tag []byte) bool { return len(tag) > 2 && tag[0] == '"' }

// storablePart returns the range and total length of a 206 response that may be stored as a part. Otherwise total is 0.
func (l *lookup) storablePart(status int) (span request.Range, total int64) {
	r := l.r
	tag, _ := r.Upstream.Get(request.HeaderETag)
	if status != http.StatusPartialContent || !l.c.rfc || l.c.keyIncludesRange || r.Cache.Slice != nil || r.MethodID == request.MethodPost || !isStrongETag(tag) {
		return span, 0
	}
	value, _ := r.Upstream.Get(request.HeaderContentRange)
	if span, total = parseContentRange(value); r.Response.Length >= 0 && r.Response.Length != span.Len() {
		total = 0
	}
	return span, total
}

// needsPartKey reports whether m describes a partial response whose range is not already in the cache key.
func (l *lookup) needsPartKey(m *store.Meta) bool {
	return m.Flags&flagPartial != 0 && !l.c.keyIncludesRange && l.r.Cache.Slice == nil
}

// partKey returns the key for a part, derived from its Content-Range value. ok is false if the part has already expired
// or there are too many. Expired parts cannot be revalidated, so they are removed to make room.
func (l *lookup) partKey(m *store.Meta, value []byte) (key store.Key, ok bool) {
	key = l.mainKey.Part(md5.Sum(append(m.Variant[:], value...)))
	if m.FreshUntil <= l.now {
		return key, false
	}
	stored := l.z.Parts(l.mainKey)
	if len(stored) < maxParts || slices.Contains(stored, key) {
		return key, true
	}
	for _, a := range l.storedParts() {
		if a.meta.FreshUntil <= l.now {
			l.z.RemovePart(a.key)
			ok = true
		}
	}
	return key, ok
}

// commitPartial stores the received prefix of a truncated response, if the rest can be requested later.
func (f *fillingBody) commitPartial() bool {
	l, m, total := &f.l, *f.fill.Meta(), f.fill.Length()
	if !l.c.rfc || m.Status != http.StatusOK || !isStrongETag(m.ETag) || m.Flags&flagNoRanges != 0 || f.bytes == 0 || f.bytes >= total ||
		l.r.MethodID == request.MethodPost || l.r.Cache.Slice != nil {
		return false
	}
	span := request.Range{End: f.bytes}
	value := request.AppendContentRange(nil, span, total)
	key, ok := l.partKey(&m, value)
	if !ok {
		return false
	}
	m.Status, m.Flags = http.StatusPartialContent, m.Flags|flagPartial
	m.Header = slices.Concat(m.Header, []byte("Content-Range: "), value, []byte("\r\n"))
	if f.fill.CommitPart(key, m) != nil {
		return false
	}
	l.pruneParts(key, &m, span)
	return true
}

// removeCoveredParts removes the parts that the newly stored response contains.
func (f *fillingBody) removeCoveredParts() {
	l, m := &f.l, f.fill.Meta()
	span := request.Range{End: math.MaxInt64}
	if l.needsPartKey(m) {
		span = newPart(l.mainKey, m, 0).span
	}
	l.pruneParts(f.fill.Key(), m, span)
}

// pruneParts removes the parts of m's variant that lie within span, apart from the one with key except.
func (l *lookup) pruneParts(except store.Key, m *store.Meta, span request.Range) {
	for _, a := range l.storedParts() {
		if a.key != except && a.meta.Variant == m.Variant && a.span.Start >= span.Start && a.span.End <= span.End {
			l.z.RemovePart(a.key)
		}
	}
}

// storedParts returns all parts stored for the key.
func (l *lookup) storedParts() (all []part) {
	for _, key := range l.z.Parts(l.mainKey) {
		if m, length := l.z.Peek(key, l.keyText); m != nil {
			if a := newPart(key, m, length); a.total > 0 {
				all = append(all, a)
			}
		}
	}
	return all
}

// newPart builds a part from an entry's metadata. Its total is 0 if the entry is not a valid part.
func newPart(key store.Key, m *store.Meta, length int64) part {
	a := part{key: key, meta: m}
	var header request.Header
	decodeHeader(&header, m.Header)
	value, _ := header.Get(request.HeaderContentRange)
	if a.span, a.total = parseContentRange(value); a.span.Len() != length || !isStrongETag(m.ETag) {
		a.total = 0
	}
	return a
}

// usableParts returns the fresh parts of the most recent version of the response.
func (l *lookup) usableParts() (p partSet) {
	for _, a := range l.storedParts() {
		if l.c.checkFreshness(a.meta, &l.requestControl, l.now) != useFresh ||
			len(a.meta.Vary) > 0 && l.c.honors(request.HeaderVary) && variantDigest(l.r, a.meta.Vary) != a.meta.Variant {
			continue
		}
		if len(p.all) > 0 && (a.total != p.total() || !bytes.Equal(a.meta.ETag, p.all[0].meta.ETag)) {
			if a.meta.StoredAt < p.newest().meta.StoredAt {
				continue
			}
			p.all = nil
		}
		p.all = append(p.all, a)
	}
	p.computeGap()
	return p
}

// serveFromParts serves a range that lies within one stored part, or the full response if the parts cover it. Otherwise
// it leaves the parts in l.parts for the fetch.
func (l *lookup) serveFromParts() (body request.ResponseBody, action request.Action, done bool) {
	if !l.c.rfc || l.r.MethodID == request.MethodPost || l.r.Cache.Slice != nil {
		return nil, 0, false
	}
	if l.parts = l.usableParts(); len(l.parts.all) == 0 {
		return nil, 0, false
	}
	if body, action, done = l.serveFromSinglePart(); done {
		return body, action, true
	}
	if l.parts.gap.Len() == 0 {
		l.parts.open(l)
	}
	if l.parts.gap.Len() > 0 || len(l.parts.all) == 0 {
		return nil, 0, false
	}
	p := l.detachParts()
	m := *p.newest().meta
	l.setFullResponseHeader(&m, p.total())
	m.Header = l.r.Arena().Commit(encodeHeader(l.r.Arena().Scratch(), nil, &l.r.Upstream))
	l.status, l.r.Cache.Status = request.CacheHit, request.CacheHit
	l.registerPending()
	if body, action = l.startFill(&assembledBody{partSet: p}, m); body != nil {
		l.addAge(&m)
	}
	return body, action, true
}

// serveFromSinglePart serves a request that needs only one part: a range within it, a conditional request or HEAD.
func (l *lookup) serveFromSinglePart() (body request.ResponseBody, action request.Action, done bool) {
	r, before, newest := l.r, l.r.Response, l.parts.newest()
	m, total := *newest.meta, newest.total
	l.setFullResponseHeader(&m, total) // applyConditions reads these headers too
	a, ok := l.findSufficientPart(&m)
	var e *store.Entry
	if ok {
		e = l.z.Get(a.key, l.keyText, l.now)
	}
	if e == nil {
		r.Response = before
		r.Upstream.Reset(nil)
		return nil, 0, false
	}
	l.parts = partSet{}
	b := l.newStoredBody(e, request.CacheHit)
	body, action = l.applyConditions(b, &m, total)
	switch {
	case body == nil:
		return nil, action, true
	case r.MethodID == request.MethodHead:
		b.ranges = nil
	case r.Response.Status == http.StatusPartialContent:
		b.ranges[0].Start -= a.span.Start
		b.ranges[0].End -= a.span.Start
	}
	l.addAge(&m)
	return body, action, true
}

// findSufficientPart returns a part that alone satisfies the request. m describes the full response.
func (l *lookup) findSufficientPart(m *store.Meta) (a part, ok bool) {
	r, newest, v := l.r, *l.parts.newest(), validatorsFromMeta(m)
	if r.Parent != nil { // a subrequest needs the full body
		return a, false
	}
	if r.MethodID == request.MethodHead || l.c.checkPreconditions(&r.Header, v) != 0 {
		return newest, true
	}
	if !l.rangesAllowed(m) || !r.RangeApplies(&r.Upstream, v) {
		return a, false
	}
	value, _ := r.Header.Get(request.HeaderRange)
	ranges, outcome := request.ParseRanges(nil, value, newest.total, l.c.maxRanges)
	switch {
	case outcome == request.RangeUnsatisfiable:
		return newest, true
	case outcome == request.RangeIgnored, len(ranges) > 1:
		return a, false
	}
	a = l.parts.covering(ranges[0].Start)
	return a, a.span.End >= ranges[0].End
}

// setFullResponseHeader converts a part's metadata into the status and headers of the full response.
func (l *lookup) setFullResponseHeader(m *store.Meta, total int64) {
	m.Status, m.Flags = http.StatusOK, m.Flags&^flagPartial
	l.setResponseHeader(m, total)
	l.r.Response.Reason = nil // it belonged to the 206
	l.r.Upstream.SkipID(request.HeaderContentRange)
}

// detachParts transfers ownership of the parts to the caller.
func (l *lookup) detachParts() partSet {
	p := l.parts
	l.parts = partSet{}
	return p
}

// requestMissingRange sets Range and If-Range so that the upstream sends only the missing bytes if the response is
// unchanged. A Range set by proxy_set_header takes precedence.
func (l *lookup) requestMissingRange() {
	p, r := &l.parts, l.r
	canSetRange := l.c.rangeOverride == "" || l.c.rangeOverride == "$http_range" && !r.Header.Has(request.HeaderRange) && !r.Header.Has(request.HeaderIfRange)
	if p.gap.Len() == p.total() || !canSetRange {
		return
	}
	if p.open(l); p.gap.Len() == p.total() {
		return
	}
	r.FetchOptions.Range = r.Arena().Commit(appendRange(r.Arena().Scratch(), p.gap))
	r.FetchOptions.IfRange = r.Arena().Copy(p.newest().meta.ETag)
	p.gapRequested = true
}

// mergeWithParts combines the stored parts with the fetched range. It returns nil if they do not match, and the caller
// must then fetch the full response.
func (l *lookup) mergeWithParts(body request.ResponseBody) request.ResponseBody {
	p, r := l.detachParts(), l.r
	status := r.Response.Status
	if !p.gapRequested || status != http.StatusPartialContent && status != http.StatusRequestedRangeNotSatisfiable {
		p.release()
		return body
	}
	m := *p.newest().meta
	value, _ := r.Upstream.Get(request.HeaderContentRange)
	tag, _ := r.Upstream.Get(request.HeaderETag)
	if span, total := parseContentRange(value); span != p.gap || total != p.total() || !bytes.Equal(tag, m.ETag) {
		body.Close()
		p.release()
		l.pruneParts(l.mainKey, &m, request.Range{End: math.MaxInt64})
		return nil
	}
	header, _ := mergeNotModified(m.Header, &r.Upstream)
	m.Header = r.Arena().Commit(encodeHeader(r.Arena().Scratch(), nil, header))
	l.setFullResponseHeader(&m, p.total())
	l.upstreamSentRange = true
	return &assembledBody{ResponseBody: body, partSet: p}
}
