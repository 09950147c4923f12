package http1

import (
	"bytes"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
)

// keepAliveToken is the most common Connection value.
const keepAliveToken = "keep-alive"

// isOnlyKeepAlive reports whether h has the usual "Connection: keep-alive" and no other Connection header. first is its first value.
func isOnlyKeepAlive(h *request.Header, first []byte) bool {
	return string(first) == keepAliveToken && occursAtMostOnce(h, request.HeaderConnection)
}

// HasConnectionOption reports whether any Connection header lists option, ignoring case (RFC 9110, 7.6.1).
func HasConnectionOption(h *request.Header, option string) bool {
	i := h.Index(request.HeaderConnection)
	if i < 0 {
		return false
	}
	for ; i < len(h.Fields); i++ {
		if h.Fields[i].ID != request.HeaderConnection {
			continue
		}
		for list := h.Value(&h.Fields[i]); len(list) > 0; {
			var token []byte
			token, list = nextToken(list)
			if ascii.EqualFold(token, option) {
				return true
			}
		}
	}
	return false
}

// SkipHopByHop marks hop-by-hop headers, including those listed in Connection, so that they are not forwarded (RFC
// 9110, 7.6.1). It applies to requests and responses.
//
// Connection cannot remove end-to-end headers such as Host, Content-Length or Cookie. The RFC forbids listing them, and
// honoring it would let a client strip headers that the upstream relies on. Headers that weir adds are not in h and are
// unaffected.
func SkipHopByHop(h *request.Header) {
	if value, ok := h.Get(request.HeaderConnection); ok && !isOnlyKeepAlive(h, value) {
		for i := range h.Fields {
			if h.Fields[i].ID == request.HeaderConnection {
				skipListedHeaders(h, h.Value(&h.Fields[i]))
			}
		}
	}
	h.SkipForwardingSet(hopByHopHeaders)
}

var hopByHopHeaders = request.NewHeaderSet(
	request.HeaderConnection, request.HeaderKeepAlive, request.HeaderProxyConnection,
	request.HeaderTE, request.HeaderTransferEncoding, request.HeaderUpgrade,
)

// skipListedHeaders excludes from forwarding every header that a Connection value lists.
func skipListedHeaders(h *request.Header, list []byte) {
	for len(list) > 0 {
		var token []byte
		token, list = nextToken(list)
		if len(token) > 0 && canBeHopByHop(request.LookupHeaderID(token)) {
			h.SkipForwardingByName(token)
		}
	}
}

// canBeHopByHop reports whether Connection may list a header: it must be unknown, or known not to be end-to-end.
func canBeHopByHop(id request.HeaderID) bool {
	switch id {
	case request.HeaderOther, request.HeaderKeepAlive, request.HeaderProxyConnection,
		request.HeaderTE, request.HeaderTransferEncoding, request.HeaderUpgrade,
		request.HeaderTrailer, request.HeaderHTTP2Settings, request.HeaderXForwardedFor,
		request.HeaderXRealIP, request.HeaderXPad:
		return true
	}
	return false
}

// nextToken splits the first element off a comma-separated list and trims white space from it. The token may be empty.
func nextToken(list []byte) (token, rest []byte) {
	token, rest, _ = bytes.Cut(list, []byte(","))
	for len(token) > 0 && isBlank(token[0]) {
		token = token[1:]
	}
	for len(token) > 0 && isBlank(token[len(token)-1]) {
		token = token[:len(token)-1]
	}
	return token, rest
}
