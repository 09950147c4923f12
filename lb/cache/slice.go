package cache

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// UsesSlices reports whether a location sends $slice_range upstream. Without a cache, an
// inherited slice directive has no effect unless it does.
func UsesSlices(ps *config.ProxySettings) bool {
	return ps.Cache.Slice > 0 && slices.ContainsFunc(ps.SetHeaders, func(h config.SetHeader) bool {
		return strings.Contains(h.Value.Value, "slice_range")
	})
}

// fetchSliced serves a response in slices, which are fetched and stored one at a time as the client needs them. With a
// nil zone nothing is stored.
func (c *Cache) fetchSliced(r *request.Request, z *Zone) (request.ResponseBody, request.Action) {
	start := int64(0)
	if v, ok := r.Header.Get(request.HeaderRange); ok && r.Depth == 0 && !r.Header.Has(request.HeaderIfRange) && bytes.IndexByte(v, ',') < 0 {
		from, _ := firstRangeStart(v)
		start = from / c.Slice * c.Slice
	}
	s := &slicedBody{c: c, z: z, r: r, nextStart: start}
	body, action := s.fetchSlice(r)
	if body == nil || r.Response.Status != http.StatusPartialContent {
		return body, action
	}
	if !s.hasExpectedRange() {
		body.Close()
		s.logError("unexpected range in slice response")
		return nil, r.Reject(http.StatusBadGateway)
	}
	s.body, s.offset, s.end = body, start, s.total
	tag, _ := r.Upstream.Get(request.HeaderETag)
	s.etag = bytes.Clone(tag)
	r.Upstream.SkipID(request.HeaderContentRange)
	p := &r.Response
	p.Status, p.Reason, p.Length = http.StatusOK, nil, s.total
	return s.applyConditions()
}

// slicedBody is a body made of slices, with one slice open at a time.
type slicedBody struct {
	c         *Cache
	z         *Zone
	r         *request.Request
	sub       *request.Request     // fetches the slices after the first
	body      request.ResponseBody // the current slice
	span      request.Range        // range of the current slice
	total     int64                // length of the full response
	etag      []byte               // ETag of the first slice
	nextStart int64                // offset of the next slice
	offset    int64                // current read position
	from      int64                // start of the client's range
	end       int64                // end of the client's range
}

// fetchSlice looks up or fetches the slice at s.nextStart.
func (s *slicedBody) fetchSlice(r *request.Request) (request.ResponseBody, request.Action) {
	r.Cache.Slice = r.Arena().Commit(appendRange(r.Arena().Scratch(), request.Range{Start: s.nextStart, End: s.nextStart + s.c.Slice}))
	body, action := s.fetch(r)
	if body == nil || r.Response.Status != http.StatusPartialContent {
		return body, action
	}
	value, _ := r.Upstream.Get(request.HeaderContentRange)
	s.span, s.total = parseContentRange(value)
	return body, action
}

func (s *slicedBody) fetch(r *request.Request) (request.ResponseBody, request.Action) {
	l := lookup{c: s.c, r: r, z: s.z, now: r.Start.Unix()}
	if s.z == nil {
		return l.fetchUnstored()
	}
	return l.fetch()
}

// appendRange appends the Range header value for span.
func appendRange(dst []byte, span request.Range) []byte {
	dst = append(strconv.AppendInt(append(dst, "bytes="...), span.Start, 10), '-')
	return strconv.AppendInt(dst, span.End-1, 10)
}

// hasExpectedRange reports whether the slice covers the requested range. Only the last slice may be shorter.
func (s *slicedBody) hasExpectedRange() bool {
	return s.total > 0 && s.span.Start == s.nextStart && s.span.End == min(s.nextStart+s.c.Slice, s.total)
}

// parseContentRange parses "bytes 0-9/100". It returns an empty range for anything else.
func parseContentRange(v []byte) (span request.Range, total int64) {
	v, ok := bytes.CutPrefix(v, []byte("bytes "))
	first, rest, ok2 := bytes.Cut(v, []byte("-"))
	last, all, ok3 := bytes.Cut(rest, []byte("/"))
	from, to, total := parseDecimal(first), parseDecimal(last), parseDecimal(all)
	if !ok || !ok2 || !ok3 || from < 0 || to < from || total <= to {
		return request.Range{}, 0
	}
	return request.Range{Start: from, End: to + 1}, total
}

// applyConditions evaluates the client's conditional and Range headers against the full response.
func (s *slicedBody) applyConditions() (request.ResponseBody, request.Action) {
	l := lookup{c: s.c, r: s.r, z: s.z}
	m := store.Meta{Status: http.StatusOK, ETag: s.etag, Flags: flagAcceptRanges}
	if v, ok := s.r.Upstream.Get(request.HeaderLastModified); ok {
		if at, ok := request.ParseDate(v); ok {
			m.LastModified = at.Unix()
		}
	}
	body, action := l.applyConditions(s, &m, s.total)
	if t, ok := body.(*rangeBody); ok { // slicedBody applies the range itself
		s.from, s.end = t.from, t.to
		body = s
	}
	if s.r.MethodID == request.MethodHead {
		s.end = s.from
	}
	return body, action
}

// Next implements request.ResponseBody.
func (s *slicedBody) Next() (request.Chunk, error) {
	for s.offset < s.end {
		if s.offset == s.span.End {
			if err := s.nextSlice(); err != nil {
				return request.Chunk{}, err
			}
		}
		p, err := s.body.Next()
		if err == io.EOF && s.offset != s.span.End {
			s.logError("a slice is shorter than it says")
			return request.Chunk{}, sliceMismatchError()
		}
		if err == io.EOF {
			continue
		}
		if err != nil {
			return request.Chunk{}, err
		}
		start := s.offset
		s.offset += chunkLen(p)
		if p, ok := trimChunk(p, start, s.from, s.end); ok {
			return p, nil
		}
	}
	return request.Chunk{}, io.EOF
}

func sliceMismatchError() error {
	return &request.Error{Source: request.Upstream, Status: http.StatusBadGateway, Reason: SliceMismatch.String()}
}

// nextSlice opens the next slice and checks that it belongs to the same response.
func (s *slicedBody) nextSlice() error {
	s.body.Close()
	s.body = nil
	s.sub = cmp.Or(s.sub, s.r).CloneDetached() // a new one for each slice, so that memory does not grow with their number
	s.sub.Start, s.sub.Out = time.Now(), sliceOut{r: s.r}
	if s.r.Response.HeadersSent && !s.r.Response.Spooled {
		if err := s.r.Out.Flush(); err != nil {
			return request.ErrClientClosed
		}
	}
	s.nextStart = s.span.End
	total := s.total
	s.sub.Response = request.Response{Length: -1}
	body, _ := s.fetchSlice(s.sub)
	if s.body = body; body == nil || s.sub.Response.Status != http.StatusPartialContent {
		s.logError("unexpected status in slice response")
		return sliceMismatchError()
	}
	s.sub.Response.HeadersSent = true // the full response's headers were sent
	tag, _ := s.sub.Upstream.Get(request.HeaderETag)
	switch {
	case s.total != total || !s.hasExpectedRange():
		s.logError("unexpected range in slice response")
		return sliceMismatchError()
	case !bytes.Equal(tag, s.etag):
		s.logError("etag mismatch in slice response")
		return sliceMismatchError()
	}
	return nil
}

// sliceOut is the Out of a slice subrequest. It flushes the client's buffered output while the subrequest waits for
// more data.
type sliceOut struct {
	request.DiscardWriter
	r *request.Request
}

// Flush implements request.ResponseWriter.
func (o sliceOut) Flush() error {
	if o.r.Response.Spooled {
		return nil
	}
	return o.r.Out.Flush()
}

// TryFlush implements request.ResponseWriter.
func (o sliceOut) TryFlush() (rest bool, err error) {
	if o.r.Response.Spooled {
		return false, nil
	}
	return o.r.Out.TryFlush()
}

func (s *slicedBody) logError(msg string) { s.r.LogError(errorlog.Error, msg) }

// Remaining implements request.ResponseBody.
func (s *slicedBody) Remaining() int64 { return max(s.end-max(s.offset, s.from), 0) }

// SetLogContext implements request.ResponseBody.
func (s *slicedBody) SetLogContext() {
	if s.body != nil {
		s.body.SetLogContext()
	}
}

// Close implements request.ResponseBody.
func (s *slicedBody) Close() {
	if s.body != nil {
		s.body.Close()
	}
}
