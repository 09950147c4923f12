package http1

import (
	"fmt"
	"math"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
)

// SetRequestFraming determines the length of the request body (RFC 9112, 6.3) and fills in r.Body. ParseRequest calls it.
// The header must already have been checked for duplicate fields.
//
//   - 6.1: Transfer-Encoding together with Content-Length is a request smuggling attempt: 400.
//   - 6.1: Transfer-Encoding in an HTTP/1.0 message: 400.
//   - 6.1, 7: the only supported coding is a single "chunked"; anything else: 501.
//   - 6.3 (5): Content-Length must be one decimal number, otherwise 400. A list
//     of equal numbers is rejected, although the RFC allows repairing it.
//   - 6.3 (7): with neither header there is no body.
func SetRequestFraming(r *request.Request) *request.Error {
	b := &r.Body
	b.Framing = request.FramingNone
	b.DeclaredLength = 0
	b.ExpectContinue = false
	b.DeclaredEmpty = false
	if r.Header.PresentIDs()&framingHeaders == 0 {
		return nil
	}
	length, hasLength := r.Header.Get(request.HeaderContentLength)
	coding, hasCoding := r.Header.Get(request.HeaderTransferEncoding)
	switch {
	case hasCoding && r.Version < request.HTTP11:
		return headerError(400, "client sent HTTP/1.0 request with \"Transfer-Encoding\" header")
	case hasCoding && hasLength:
		return headerError(400, "client sent \"Content-Length\" and \"Transfer-Encoding\" headers at the same time")
	case hasCoding:
		if !isChunked(coding) {
			return headerError(501, "client sent unknown \"Transfer-Encoding\": "+quoteExcerpt(coding))
		}
		b.Framing = request.FramingChunked
		b.DeclaredLength = -1
	case hasLength:
		n, ok := parseContentLength(length)
		if !ok {
			return headerError(400, "client sent invalid \"Content-Length\" header")
		}
		if n > 0 {
			b.Framing = request.FramingLength
			b.DeclaredLength = n
		}
		b.DeclaredEmpty = n == 0
	}
	b.ExpectContinue = expectsContinue(r)
	return nil
}

// framingHeaders are the headers that announce a body.
var framingHeaders = request.NewHeaderSet(request.HeaderContentLength, request.HeaderTransferEncoding, request.HeaderExpect)

// ResponseFraming determines the length of a response body (RFC 9112, 6.3). method is the request's method. length is
// -1 if unknown; with FramingNone it is the declared length or -1. keepalive reports whether the connection can be
// reused after the body.
//
//   - 6.3 (1): responses to HEAD, and 1xx, 204 and 304 responses, have no body.
//   - 6.3 (3): Transfer-Encoding with Content-Length, with an unknown coding
//     or in an HTTP/1.0 message is an error.
//   - 6.3 (5): a duplicate or non-numeric Content-Length is an error.
//   - 6.3 (8): with neither header the body ends when the connection closes.
//
// After a 101 response the connection has switched protocols, which the caller handles.
func ResponseFraming(method request.MethodID, line *StatusLine, h *request.Header) (f request.Framing, length int64, keepalive bool, err *request.Error) {
	length, err = ResponseContentLength(h)
	if err != nil {
		return 0, -1, false, err
	}
	hasLength := length >= 0
	coding, hasCoding := h.Get(request.HeaderTransferEncoding)
	if hasCoding {
		switch {
		case hasLength:
			return 0, -1, false, upstreamError("upstream sent \"Content-Length\" and \"Transfer-Encoding\" headers at the same time")
		case line.Version < request.HTTP11:
			return 0, -1, false, upstreamError("upstream sent HTTP/1.0 response with \"Transfer-Encoding\" header")
		case !isChunked(coding) || !occursAtMostOnce(h, request.HeaderTransferEncoding):
			return 0, -1, false, upstreamError("upstream sent unknown \"Transfer-Encoding\": " + quoteExcerpt(coding))
		}
	}
	keepalive = isPersistent(line.Version, h)
	if statusHasNoBody(line.Status) {
		// If Content-Length or Transfer-Encoding announces a body that the status forbids, the upstream may send it
		// anyway, so do not reuse the connection. In a 304 these headers only describe the response that would
		// otherwise have been sent.
		mayHaveBody := line.Status != 304 && (hasCoding || length > 0)
		return request.FramingNone, length, keepalive && !mayHaveBody, nil
	}
	switch {
	case method == request.MethodHead:
		return request.FramingNone, length, keepalive, nil
	case hasCoding:
		return request.FramingChunked, -1, keepalive, nil
	case hasLength && length == 0:
		return request.FramingNone, 0, keepalive, nil
	case hasLength:
		return request.FramingLength, length, keepalive, nil
	}
	return request.FramingUntilClose, -1, false, nil
}

// ResponseContentLength returns the Content-Length of a response, or -1 if it has none.
func ResponseContentLength(h *request.Header) (int64, *request.Error) {
	value, ok := h.Get(request.HeaderContentLength)
	if !ok {
		return -1, nil
	}
	length, ok := parseContentLength(value)
	if !ok || !occursAtMostOnce(h, request.HeaderContentLength) {
		return -1, upstreamError("upstream sent invalid \"Content-Length\" header: " + quoteExcerpt(value))
	}
	return length, nil
}

func statusHasNoBody(status int) bool {
	return status < 200 || status == 204 || status == 304
}

// WantsKeepAlive reports whether the client wants a persistent connection (RFC 9112, 9.3): in HTTP/1.1 unless
// Connection lists "close", and in HTTP/1.0 only if it lists "keep-alive".
func WantsKeepAlive(r *request.Request) bool {
	return isPersistent(r.Version, &r.Header)
}

// isPersistent implements RFC 9112, 9.3. "close" takes precedence.
func isPersistent(v request.Version, h *request.Header) bool {
	value, ok := h.Get(request.HeaderConnection)
	switch {
	case !ok:
		return v >= request.HTTP11
	case isOnlyKeepAlive(h, value):
		return true
	}
	if HasConnectionOption(h, "close") {
		return false
	}
	return v >= request.HTTP11 || HasConnectionOption(h, keepAliveToken)
}

// parseContentLength parses a Content-Length value (RFC 9110, 8.6). Only decimal digits are allowed.
func parseContentLength(value []byte) (n int64, ok bool) {
	if len(value) == 0 {
		return 0, false
	}
	for _, c := range value {
		digit := c - '0'
		if digit > 9 || uint64(n) > math.MaxInt64/10 { // the conversion also catches an overflow by the previous digit
			return 0, false
		}
		n = n*10 + int64(digit)
	}
	if n < 0 {
		return 0, false
	}
	return n, true
}

// isChunked reports whether a Transfer-Encoding value is "chunked", ignoring case. weir supports no other coding (RFC
// 9112, 7.1).
func isChunked(value []byte) bool { return ascii.EqualFold(value, "chunked") }

// expectsContinue reports whether the client is waiting for 100 Continue (RFC 9110, 10.1.1). Other expectations, and
// any in HTTP/1.0, are ignored.
func expectsContinue(r *request.Request) bool {
	value, ok := r.Header.Get(request.HeaderExpect)
	return ok && r.Version >= request.HTTP11 && ascii.EqualFold(value, "100-continue")
}

// singletonHeaders make a request ambiguous if they occur more than once.
var singletonHeaders = request.NewHeaderSet(
	request.HeaderHost, request.HeaderContentLength, request.HeaderTransferEncoding,
	request.HeaderAuthorization, request.HeaderExpect, request.HeaderContentRange,
	request.HeaderIfModifiedSince, request.HeaderIfUnmodifiedSince, request.HeaderIfMatch,
	request.HeaderIfNoneMatch, request.HeaderIfRange,
)

// checkDuplicateHeaders rejects repeated singleton headers, even with equal values, because two parsers might pick different
// ones (RFC 9110, 5.3; RFC 9112, 3.2 and 6.3).
func checkDuplicateHeaders(h *request.Header) *request.Error {
	duplicates := h.RepeatedIDs() & singletonHeaders
	if duplicates == 0 {
		return nil
	}
	for i := range h.Fields {
		if id := h.Fields[i].ID; duplicates.Has(id) {
			return duplicateHeaderError(h, id)
		}
	}
	return nil
}

func duplicateHeaderError(h *request.Header, id request.HeaderID) *request.Error {
	what := "header line"
	if id == request.HeaderHost {
		what = "host header"
	}
	value, _ := h.Get(id)
	return headerError(400, fmt.Sprintf("client sent duplicate %s: %q, previous value: %s", what, id, quoteExcerpt(value)))
}

func occursAtMostOnce(h *request.Header, id request.HeaderID) bool { return !h.RepeatedIDs().Has(id) }
