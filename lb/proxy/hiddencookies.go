package proxy

import (
	"bytes"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
)

// HideCookies keeps the cookies for which isHidden returns true from the upstream. Variables still have them.
func (h *Fetcher) HideCookies(isHidden func(name, value []byte) bool) { h.isHiddenCookie = isHidden }

// appendVisibleCookies appends the cookies of a Cookie header that are not hidden to the list in dst.
func (h *Fetcher) appendVisibleCookies(dst, cookies []byte) []byte {
	for len(cookies) > 0 {
		var cookie []byte
		cookie, cookies, _ = bytes.Cut(cookies, []byte(";"))
		cookie = ascii.TrimSpace(cookie)
		name, value, _ := bytes.Cut(cookie, []byte("="))
		if len(cookie) == 0 || h.isHiddenCookie(ascii.TrimSpace(name), ascii.TrimSpace(value)) {
			continue
		}
		if len(dst) > 0 {
			dst = append(dst, "; "...)
		}
		dst = append(dst, cookie...)
	}
	return dst
}

// withoutHiddenCookies returns the value of a Cookie header for the upstream.
func (x *upstreamFetch) withoutHiddenCookies(value []byte) []byte {
	arena := x.r.Arena()
	return arena.CommitScratch(x.fetcher.appendVisibleCookies(arena.Scratch(), value))
}

// takeVisibleCookies returns the client's cookies for the upstream, and marks its own Cookie headers as skipped.
func (x *upstreamFetch) takeVisibleCookies() []byte {
	header := &x.r.Header
	arena := x.r.Arena()
	list := arena.Scratch()
	for i := range header.Fields {
		if f := &header.Fields[i]; f.ID == request.HeaderCookie && !header.IsForwardingSkipped(f) {
			list = x.fetcher.appendVisibleCookies(list, header.Value(f))
		}
	}
	header.SkipForwarding(request.HeaderCookie)
	return arena.CommitScratch(list)
}
