package cache

import (
	"bytes"
	"io"
	"net/http"
	"time"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// applyConditionalHeaders evaluates the client's conditional and Range headers against a full response. It takes ownership of
// body. length is -1 if not yet known.
func (l *cacheLookup) applyConditionalHeaders(body request.ResponseBody, m *store.Meta, length int64) (request.ResponseBody, request.Action) {
	c := l.c
	r := l.r
	l.setAcceptRanges(m)
	h := &r.Header
	if r.Parent != nil || r.Response.Status != http.StatusOK || r.MethodID == request.MethodPost || !isConditional(h) {
		return body, request.Next
	}
	v := validatorsFromMeta(m)
	switch c.checkPreconditions(h, v) {
	case http.StatusPreconditionFailed:
		body.Close()
		return nil, r.Reject(http.StatusPreconditionFailed)
	case http.StatusNotModified:
		return &rangeBody{ResponseBody: body, from: 0, to: 0}, l.setNotModified()
	}
	value, ok := h.Get(request.HeaderRange)
	if !ok || length < 0 || !l.rangesAllowed(m) || !r.RangeApplies(&r.UpstreamHeader, v) {
		return body, request.Next
	}
	ranges, outcome := request.ParseRanges(nil, value, length, c.maxRanges)
	switch {
	case outcome == request.RangeUnsatisfiable:
		body.Close()
		r.Response.Add("Content-Range", r.Arena().CommitScratch(request.AppendUnsatisfiedRange(r.Arena().Scratch(), length)))
		return nil, r.Reject(http.StatusRequestedRangeNotSatisfiable)
	case outcome == request.RangePartial:
		return l.servePartialContent(body, ranges, length)
	}
	return body, request.Next
}

// validatorsFromMeta returns the ETag and Last-Modified of a stored response.
func validatorsFromMeta(m *store.Meta) request.Validators {
	v := request.Validators{ETag: m.ETag}
	if m.LastModified > 0 {
		v.LastModified = time.Unix(m.LastModified, 0).UTC()
	}
	return v
}

// isConditional reports whether h has a conditional or Range header.
func isConditional(h *request.Header) bool {
	return h.Has(request.HeaderIfNoneMatch) || h.Has(request.HeaderIfModifiedSince) || h.Has(request.HeaderRange) ||
		h.Has(request.HeaderIfMatch) || h.Has(request.HeaderIfUnmodifiedSince)
}

// checkPreconditions evaluates the conditional headers in the order of RFC 9110, 13.2.2, or as nginx does if
// proxy_cache_rfc is off.
func (c *Cache) checkPreconditions(h *request.Header, v request.Validators) int {
	if c.followsRFC9111 {
		return request.CheckPreconditionsRFC9110(h, v)
	}
	return request.CheckPreconditions(h, v, c.ifModifiedSince)
}

// setNotModified turns the response into a 304.
func (l *cacheLookup) setNotModified() request.Action {
	r := l.r
	p := &r.Response
	p.Status = http.StatusNotModified
	p.ReasonPhrase = nil
	p.Length = -1
	p.NoBody = true
	p.AcceptRanges = false
	r.UpstreamHeader.SkipForwardingSet(request.NewHeaderSet(request.HeaderContentType, request.HeaderContentEncoding, request.HeaderAcceptRanges))
	return request.Next
}

// rangesAllowed reports whether ranges of the response may be served. The RFC always allows a cache to do so; nginx
// requires Accept-Ranges from the upstream.
func (l *cacheLookup) rangesAllowed(m *store.Meta) bool {
	c := l.c
	switch {
	case c.maxRanges == 0 || m.Flags&flagPartialContent != 0:
		return false
	case c.ForceRanges || m.Flags&flagAcceptRanges != 0:
		return true
	}
	return c.followsRFC9111 && m.Flags&flagRangesUnsupported == 0
}

// setAcceptRanges replaces the upstream's Accept-Ranges with our own, which is sent on 200 responses only.
func (l *cacheLookup) setAcceptRanges(m *store.Meta) {
	if l.rangesAllowed(m) {
		l.r.UpstreamHeader.SkipForwarding(request.HeaderAcceptRanges)
		l.r.Response.AcceptRanges = m.Status == http.StatusOK
	}
}

// servePartialContent turns the response into a 206.
func (l *cacheLookup) servePartialContent(body request.ResponseBody, ranges []request.Range, length int64) (request.ResponseBody, request.Action) {
	r := l.r
	p := &r.Response
	r.UpstreamHeader.SkipForwarding(request.HeaderContentRange)
	if len(ranges) > 1 {
		if _, ok := body.(*storedBody); !ok {
			return body, request.Next // a streamed body cannot seek, so a multi-range request gets the full response
		}
		p.Multipart = request.NewMultipart(ranges, length)
	} else {
		p.Length = ranges[0].Len()
		p.Add("Content-Range", r.Arena().CommitScratch(request.AppendContentRange(r.Arena().Scratch(), ranges[0], length)))
	}
	p.Status = http.StatusPartialContent
	p.ReasonPhrase = nil
	p.AcceptRanges = false
	if b, ok := body.(*storedBody); ok {
		b.ranges = ranges
		b.multipart = p.Multipart
		return b, request.Next
	}
	return &rangeBody{ResponseBody: body, from: ranges[0].Start, to: ranges[0].End}, request.Next
}

// rangeBody passes on only the bytes of a body between from and to.
type rangeBody struct {
	request.ResponseBody
	offset, from, to int64
}

func (t *rangeBody) Next() (request.Chunk, error) {
	for t.offset < t.to {
		p, err := t.ResponseBody.Next()
		if err != nil {
			return request.Chunk{}, err
		}
		start := t.offset
		t.offset += chunkLen(p)
		if p, ok := trimChunk(p, start, t.from, t.to); ok {
			return p, nil
		}
	}
	return request.Chunk{}, io.EOF
}

func chunkLen(p request.Chunk) int64 {
	if p.File != nil {
		return p.Length
	}
	return int64(len(p.Bytes))
}

// trimChunk returns the bytes of p that lie between from and to, or false if there are none. start is p's offset in the
// body.
func trimChunk(p request.Chunk, start, from, to int64) (request.Chunk, bool) {
	first := max(from-start, 0)
	last := min(to-start, chunkLen(p))
	if first >= last {
		return p, false
	}
	if p.File != nil {
		p.Offset = p.Offset + first
		p.Length = last - first
		return p, true
	}
	p.Bytes = p.Bytes[first:last:last]
	return p, true
}

func (t *rangeBody) Remaining() int64 { return max(t.to-max(t.offset, t.from), 0) }

// exceedsMaxRangeOffset reports whether r requests a suffix range or one that starts at or beyond
// proxy_cache_max_range_offset.
func (c *Cache) exceedsMaxRangeOffset(r *request.Request) bool {
	v, ok := r.Header.Get(request.HeaderRange)
	if !ok || r.SubrequestDepth > 0 {
		return false
	}
	from, ok := firstRangeStart(v)
	return !ok || from >= c.MaxRangeOffset
}

// firstRangeStart returns the start of the first range in a Range header, or false if it has none.
func firstRangeStart(v []byte) (from int64, ok bool) {
	const unit = "bytes="
	if len(v) < len(unit) || !request.EqualFold(v[:len(unit)], []byte(unit)) {
		return 0, false
	}
	for _, c := range bytes.TrimLeft(v[len(unit):], " ") {
		if c < '0' || c > '9' || from > 1<<50 {
			break
		}
		from = 10*from + int64(c-'0')
		ok = true
	}
	return from, ok
}
