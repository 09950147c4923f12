package cache

import (
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// serveEntry responds with a stored entry and takes ownership of it.
func (l *lookup) serveEntry(e *store.Entry, s request.CacheStatus) (request.ResponseBody, request.Action) {
	b := l.newStoredBody(e, s)
	l.setResponseHeader(e.Meta(), e.Len())
	body, action := l.applyConditions(b, e.Meta(), e.Len())
	if body != nil {
		l.addAge(e.Meta())
	}
	return body, action
}

// newStoredBody returns a response body that reads from e.
func (l *lookup) newStoredBody(e *store.Entry, s request.CacheStatus) *storedBody {
	b := storedBodyPool.Get().(*storedBody)
	b.entry, b.z, b.r, b.status = e, l.z, l.r, s
	b.singleRange[0] = request.Range{End: e.Len()}
	b.ranges = b.singleRange[:1]
	l.r.Cache.Status = s
	return b
}

// setResponseHeader loads the stored status and headers as if the upstream had sent them.
func (l *lookup) setResponseHeader(m *store.Meta, length int64) {
	r := l.r
	p := &r.Response
	p.Status, p.Length = m.Status, length
	p.NoBody = r.MethodID == request.MethodHead || isBodylessStatus(m.Status)
	if p.Reason = decodeHeader(&r.Upstream, m.Header); len(p.Reason) == 0 {
		p.Reason = nil // HTTP/2 has no reason phrase
	}
	r.Trailers.Reset(nil)
}

// addAge sets Age (RFC 9111, 5.1) and the original Date on a stored response; nginx does neither. A response that was
// just revalidated counts as new.
func (l *lookup) addAge(m *store.Meta) {
	r := l.r
	r.Cache.Age = max(m.Age+l.now-m.StoredAt, 0)
	if !l.c.rfc || r.Cache.Status == request.CacheRevalidated {
		return
	}
	r.Upstream.SkipID(request.HeaderAge)
	r.Response.Add("Age", r.Arena().Commit(strconv.AppendInt(r.Arena().Scratch(), r.Cache.Age, 10)))
	if date, ok := r.Upstream.Get(request.HeaderDate); ok {
		r.Response.Date = r.Arena().Copy(date)
	} else {
		r.Response.Date = r.Arena().Commit(time.Unix(m.StoredAt, 0).UTC().AppendFormat(r.Arena().Scratch(), http.TimeFormat))
	}
}

// storedBody is the body of a stored response, or the requested ranges of it.
type storedBody struct {
	entry         *store.Entry
	z             *Zone
	r             *request.Request
	status        request.CacheStatus
	ranges        []request.Range
	singleRange   [1]request.Range
	multipart     *request.Multipart // nil for a single range
	next          int                // index into ranges
	delimiterSent bool               // the current part's multipart header was sent
	delimiter     []byte
}

var storedBodyPool = sync.Pool{New: func() any { return &storedBody{} }}

// Next implements request.ResponseBody.
func (b *storedBody) Next() (request.Chunk, error) {
	if b.next == len(b.ranges) {
		if b.multipart == nil || b.delimiterSent {
			return request.Chunk{}, io.EOF
		}
		b.delimiterSent = true // send the closing delimiter only once
		b.delimiter = b.multipart.AppendEnd(b.delimiter[:0])
		return request.Chunk{Bytes: b.delimiter}, nil
	}
	part := b.ranges[b.next]
	if b.multipart != nil && !b.delimiterSent {
		b.delimiterSent = true
		b.delimiter = b.multipart.AppendPartHeader(b.delimiter[:0], part)
		return request.Chunk{Bytes: b.delimiter}, nil
	}
	b.delimiterSent = false
	b.next++
	if mem, ok := b.entry.Bytes(); ok {
		return request.Chunk{Bytes: mem[part.Start:part.End:part.End], Stable: true}, nil
	}
	f, offset := b.entry.File()
	return request.Chunk{File: f, Offset: offset + part.Start, Length: part.Len()}, nil
}

// Remaining implements request.ResponseBody.
func (b *storedBody) Remaining() int64 {
	left := int64(0)
	for _, part := range b.ranges[b.next:] {
		left += part.Len()
	}
	if left == 0 && b.multipart != nil && !b.delimiterSent {
		return -1 // the closing delimiter remains
	}
	return left
}

// SetLogContext implements request.ResponseBody. No upstream was involved.
func (b *storedBody) SetLogContext() {}

// Close implements request.ResponseBody.
func (b *storedBody) Close() {
	b.z.recordResponse(b.status, b.r.Response.BodySent)
	b.entry.Release()
	*b = storedBody{delimiter: b.delimiter[:0]}
	storedBodyPool.Put(b)
}

// setRanges restricts the body to ranges. Multiple ranges are sent as multipart/byteranges.
func (b *storedBody) setRanges(ranges []request.Range, parts *request.Multipart) {
	b.ranges, b.multipart = ranges, parts
}

// serveShared serves the response that another request is storing. ok is false if that fill has since completed, failed
// or stalled; the caller must then repeat the lookup.
func (l *lookup) serveShared() (body request.ResponseBody, action request.Action, ok bool) {
	f := l.inflight
	fill := f.fill
	l.inflight = nil
	m := fill.Meta()
	if len(m.Vary) > 0 && l.c.honors(request.HeaderVary) && variantDigest(l.r, m.Vary) != m.Variant {
		body, action = l.fetchAndStore(l.missStatus()) // a different variant
		return body, action, true
	}
	reader := fill.Reader(0)
	if reader == nil {
		waitForSignal(l.r, f.done, l.c.LockTimeout) // the fill is being committed
		return nil, 0, false
	}
	switch l.awaitBody(f) {
	case lockRetry:
		reader.Close()
		return nil, 0, false
	case lockClientClosed:
		reader.Close()
		return nil, l.abortClientClosed(), true
	}
	l.releaseStored()
	l.now = time.Now().Unix()
	l.status, l.r.Cache.Status = request.CacheHit, request.CacheHit
	l.setResponseHeader(m, fill.Length())
	b := &sharedBody{r: l.r, z: l.z, reader: reader, remaining: fill.Length()}
	if body, action = l.applyConditions(b, m, fill.Length()); body != nil {
		l.addAge(m)
	}
	return body, action, true
}

// sharedBody reads a response body while another request stores it.
type sharedBody struct {
	r         *request.Request
	z         *Zone
	reader    *store.FillReader
	remaining int64 // -1 if unknown
	buf       []byte
	watched   bool
}

const readBufferSize = 32 << 10

// Next implements request.ResponseBody.
func (b *sharedBody) Next() (request.Chunk, error) {
	if b.buf == nil {
		b.buf = make([]byte, readBufferSize)
	}
	if b.r.Response.HeadersSent && !b.r.Response.Spooled {
		if err := b.r.Out.Flush(); err != nil { // the next read may block
			return request.Chunk{}, request.ErrClientClosed
		}
	}
	if !b.watched {
		b.watched = true
		b.r.Out.Watch(b.reader.Interrupt)
	}
	p, err := b.reader.Next(b.buf)
	switch err {
	case nil:
	case io.EOF:
		b.remaining = 0
		return request.Chunk{}, io.EOF
	case store.ErrInterrupted:
		return request.Chunk{}, request.ErrClientClosed
	default:
		return request.Chunk{}, &request.Error{Source: request.Upstream, Reason: Truncated.String(), Cause: err}
	}
	if b.remaining > 0 {
		b.remaining -= int64(len(p))
	}
	return request.Chunk{Bytes: p}, nil
}

// Remaining implements request.ResponseBody.
func (b *sharedBody) Remaining() int64 { return b.remaining }

// SetLogContext implements request.ResponseBody. The fetching request reports the upstream.
func (b *sharedBody) SetLogContext() {}

// Close implements request.ResponseBody.
func (b *sharedBody) Close() {
	if b.watched {
		b.r.Out.Unwatch()
	}
	b.z.recordResponse(request.CacheHit, b.r.Response.BodySent)
	b.reader.Close()
}
