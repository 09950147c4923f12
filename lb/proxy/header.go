package proxy

import (
	"bytes"
	"strconv"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// setHeader is one proxy_set_header directive or default.
type setHeader struct {
	name   string
	id     request.HeaderID
	prefix []byte // "Name: "
	line   []byte // the complete line if the value has no variables, or nil
	value  *variable.Template
}

// headerSet is a set of header names: well-known ones as bits, others by name.
type headerSet struct {
	known request.HeaderSet
	other [][]byte
}

func (s *headerSet) add(name string) {
	if id := request.LookupHeaderID([]byte(name)); id != request.HeaderOther {
		s.known |= request.NewHeaderSet(id)
		return
	}
	s.other = append(s.other, []byte(name))
}

func (s *headerSet) remove(name string) {
	if id := request.LookupHeaderID([]byte(name)); id != request.HeaderOther {
		s.known &^= request.NewHeaderSet(id)
		return
	}
	kept := s.other[:0:0]
	for _, o := range s.other {
		if !request.EqualFold(o, []byte(name)) {
			kept = append(kept, o)
		}
	}
	s.other = kept
}

// skip marks the headers in s so that they are not forwarded.
func (s *headerSet) skip(h *request.Header) {
	h.SkipSet(s.known)
	for _, name := range s.other {
		h.SkipName(name)
	}
}

// regeneratedHeaders are request headers that are never copied from the client.
var regeneratedHeaders = request.NewHeaderSet(
	request.HeaderHost, request.HeaderContentLength, request.HeaderExpect, request.HeaderHTTP2Settings,
)

// writeHeader writes the request line and headers to x.out, in HTTP/1 format regardless of the peer's protocol.
func (x *fetch) writeHeader(hops int) {
	r, h := x.r, x.h
	dst := x.out[:0]
	if x.prebuiltHeader != nil {
		x.out = append(dst, x.prebuiltHeader...)
		return
	}
	if h.Method != nil {
		dst = h.Method.Append(dst, r)
	} else if x.method() == request.MethodGet { // a cache or an internal redirect may have changed the method to GET
		dst = append(dst, "GET"...)
	} else {
		dst = append(dst, r.MethodName()...)
	}
	dst = append(dst, ' ')
	dst = append(dst, x.uri...)
	dst = append(dst, h.versionLine...)
	if h.isHTTP10 {
		dst = x.appendSetHeaders(dst, nil)
	} else {
		dst = x.appendSetHeaders(dst, r.ProxyHost) // Host is mandatory (RFC 9112, 3.2)
	}
	dst = appendHops(dst, hops)
	dst = x.appendCacheHeaders(dst)
	dst = x.appendFraming(dst)
	if te, ok := r.Header.Get(request.HeaderTE); ok && h.passTE && bytes.Contains(ascii.ToLower(te), []byte("trailers")) {
		dst = append(dst, "TE: trailers\r\n"...)
	}
	if h.PassHeaders {
		x.filterClientHeaders()
		dst = r.Header.AppendFields(dst)
	}
	x.out = append(dst, "\r\n"...)
}

// appendSetHeaders appends the proxy_set_header headers. defaultHost replaces an empty Host.
func (x *fetch) appendSetHeaders(dst, defaultHost []byte) []byte {
	r, h := x.r, x.h
	for i := range h.setHeaders {
		f := &h.setHeaders[i]
		if f.line != nil {
			dst = append(dst, f.line...)
			continue
		}
		value := f.value.Value(r)
		if len(value) == 0 && f.id == request.HeaderHost {
			value = defaultHost
		}
		if len(value) == 0 || r.HiddenHeaders != 0 && x.forwardsWithheld(f.id, value) {
			continue
		}
		dst = append(dst, f.prefix...)
		dst = http1.AppendSanitized(dst, value) // may contain decoded bytes from the client's URI
		dst = append(dst, "\r\n"...)
	}
	return dst
}

// forwardsWithheld reports whether a proxy_set_header such as "Range $http_range", often inherited,
// would send a header that makes the response useless to a subrequest.
func (x *fetch) forwardsWithheld(id request.HeaderID, value []byte) bool {
	if !(x.r.HiddenHeaders & request.RepresentationHeaders).Has(id) || id == request.HeaderRange && x.r.Cache.Slice != nil {
		return false
	}
	sent, _ := x.r.Header.Get(id)
	return bytes.Equal(sent, value)
}

// isValidMethod reports whether value is safe to use as the method in a request line.
func isValidMethod(value []byte) bool {
	for _, c := range value {
		if c <= ' ' || c >= 0x7f {
			return false
		}
	}
	return len(value) > 0
}

// appendFraming appends Content-Length or Transfer-Encoding, if needed.
func (x *fetch) appendFraming(dst []byte) []byte {
	switch {
	case x.body.isChunked():
		return append(dst, "Transfer-Encoding: chunked\r\n"...)
	case x.body.length > 0 || x.r.Header.Has(request.HeaderContentLength) || x.r.Body.Framing != request.FramingNone:
		dst = append(dst, "Content-Length: "...)
		dst = strconv.AppendInt(dst, max(x.body.length, 0), 10)
		return append(dst, "\r\n"...)
	}
	return dst
}

// appendCacheHeaders appends the conditional and range headers that a cache requests, unless proxy_set_header overrides
// them.
func (x *fetch) appendCacheHeaders(dst []byte) []byte {
	w := &x.r.FetchOptions
	if w.ETag == nil && w.LastModified == nil && w.Range == nil {
		return dst
	}
	for _, f := range [...]struct {
		id    request.HeaderID
		value []byte
	}{{request.HeaderIfNoneMatch, w.ETag}, {request.HeaderIfModifiedSince, w.LastModified}, {request.HeaderRange, w.Range}, {request.HeaderIfRange, w.IfRange}} {
		if f.value == nil || w.IfRange == nil && x.h.strip.known.Has(f.id) {
			continue
		}
		dst = append(dst, f.id.String()...)
		dst = append(dst, ": "...)
		dst = append(dst, f.value...)
		dst = append(dst, "\r\n"...)
	}
	return dst
}

// filterClientHeaders marks the client's headers that are not forwarded.
func (x *fetch) filterClientHeaders() {
	header := &x.r.Header
	header.ClearSkips()
	http1.SkipHopByHop(header)
	x.h.strip.skip(header)
	if fromThisHost(x.r) {
		header.SkipName(hopsHeader)
	}
	header.SkipSet(x.r.HiddenHeaders)
	if x.r.FetchOptions.FullResponse { // the cache evaluates them itself
		header.SkipSet(request.ConditionalHeaders)
	} else if x.r.FetchOptions.Range != nil {
		header.SkipID(request.HeaderRange)
	}
}

// earlyHintsEnabled reports whether 103 responses are forwarded to the client (early_hints).
func (x *fetch) earlyHintsEnabled() bool {
	if len(x.h.earlyHints) == 0 || x.r.Version < request.HTTP11 {
		return false
	}
	for _, t := range x.h.earlyHints {
		if !variable.IsTrue(t.Value(x.r)) {
			return false
		}
	}
	return true
}
