package cache

import (
	"strconv"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// A HEAD request that is not converted to GET has a response without a body. It is stored only if the key includes the
// method, so that it cannot take the place of a full response, not even for versions of weir that lack flagHeadOnly.

// sendsHEADUpstream reports whether the upstream gets the request as HEAD.
func (l *cacheLookup) sendsHEADUpstream() bool {
	return (l.r.MethodID == request.MethodHead && !l.c.ConvertHead) || (l.c.cgiUsesClientMethod && l.r.Main().MethodID == request.MethodHead)
}

// canStoreHEADResponse reports whether the upstream's response to HEAD may be stored. A subrequest that is sent as HEAD
// is a GET to the cache.
func (l *cacheLookup) canStoreHEADResponse() bool {
	return l.c.keyIncludesMethod && l.r.MethodID == request.MethodHead
}

// markHeadOnly makes m describe a response without its body, whose length is -1 if unknown.
func markHeadOnly(m *store.Meta, length int64) {
	m.Flags |= flagHeadOnly
	if length >= 0 {
		m.Header = append(m.Header, "Content-Length: "...)
		m.Header = strconv.AppendInt(m.Header, length, 10)
		m.Header = append(m.Header, "\r\n"...)
	}
}

// takeHeadOnlyLength removes the length that markHeadOnly stored from the decoded headers, and returns it or -1.
func takeHeadOnlyLength(h *request.Header) int64 {
	value, ok := h.Get(request.HeaderContentLength)
	if !ok {
		return -1
	}
	h.SkipForwarding(request.HeaderContentLength)
	return parseDecimal(value)
}
