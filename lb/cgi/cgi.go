// Package cgi implements what FastCGI, uwsgi and SCGI take from CGI (RFC 3875): the parameter names for request headers,
// and the format of the response header.
package cgi

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
)

const headerPrefix = "HTTP_"

// AppendParamName appends the name of the parameter that carries a request header, such as HTTP_USER_AGENT.
func AppendParamName[T string | []byte](dst []byte, header T) []byte {
	dst = append(append(dst, headerPrefix...), header...)
	name := dst[len(dst)-len(header):]
	for i, c := range name {
		if 'a' <= c && c <= 'z' {
			name[i] = c - 'a' + 'A'
		} else if c == '-' {
			name[i] = '_'
		}
	}
	return dst
}

// HeaderName returns the request header that a parameter stands for, and whether there is one.
func HeaderName(param string) (string, bool) {
	name, ok := strings.CutPrefix(param, headerPrefix)
	return strings.ReplaceAll(name, "_", "-"), ok && name != ""
}

// ParseResponse is like http1.ParseResponse for a response without a status line. The status comes from the Status
// header. Without one it is 302 if there is a Location header, and otherwise 200.
func ParseResponse(h *request.Header, line *http1.StatusLine, buf []byte, lim *http1.Limits) (n int, err *request.Error) {
	n, err = http1.ParseCGIHeader(h, buf, lim)
	if n == 0 {
		return 0, err
	}
	*line = http1.StatusLine{}
	i := h.Index(request.HeaderStatus)
	if i < 0 {
		line.Status = 200
		if h.Has(request.HeaderLocation) {
			line.Status = 302
		}
		return n, nil
	}
	span := h.Fields[i].Value
	if !line.ParseStatus(buf, span) {
		reason := "upstream sent invalid status " + strconv.QuoteToASCII(string(h.Bytes(span)))
		return 0, &request.Error{Source: request.Upstream, Status: 502, Reason: reason}
	}
	if line.Reason.Len() == 0 {
		line.Reason = request.Span{}
	}
	return n, nil
}

// ParseResponseOrHTTP is like ParseResponse, but also accepts an HTTP status line, as uwsgi and SCGI servers may send.
func ParseResponseOrHTTP(h *request.Header, line *http1.StatusLine, buf []byte, lim *http1.Limits) (n int, err *request.Error) {
	if http1.MayStartWithStatusLine(buf) {
		return http1.ParseResponse(h, line, buf, lim)
	}
	return ParseResponse(h, line, buf, lim)
}

// ResponseFraming determines how a response body ends. A CGI response has no transfer coding, so without Content-Length
// the body lasts until the application's output ends. See http1.ResponseFraming for the results.
func ResponseFraming(method request.MethodID, status int, h *request.Header) (f request.Framing, length int64, err *request.Error) {
	removeRedundantLengths(h)
	length, err = http1.ResponseContentLength(h)
	switch {
	case err != nil, length == 0, method == request.MethodHead, status == 204, status == 304:
		return request.FramingNone, length, err
	case length > 0:
		return request.FramingLength, length, nil
	}
	return request.FramingUntilClose, -1, nil
}

// removeRedundantLengths removes the Content-Length headers that are empty or repeat another. A script and its
// framework may both set the length, and PHP turns the size of a missing file into "".
func removeRedundantLengths(h *request.Header) {
	first, ok := h.Get(request.HeaderContentLength)
	if !ok || (len(first) > 0 && !h.RepeatedIDs().Has(request.HeaderContentLength)) {
		return
	}
	var previous []byte
	h.DeleteFunc(func(f *request.HeaderField) bool {
		if f.ID != request.HeaderContentLength {
			return false
		}
		value := h.Value(f)
		if len(value) == 0 || bytes.Equal(value, previous) {
			return true
		}
		previous = value
		return false
	})
}
