package proxy

import (
	"bytes"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// renderURI builds the upstream request URI by the rules of proxy_pass:
//
//   - Without a URI, it is the client's URI byte for byte, or the rewritten path.
//   - With a URI, that URI replaces the location's prefix. A path set by
//     "rewrite … break" is sent unchanged.
//   - With variables, it is their value, or the client's URI if they give none.
func (h *Fetcher) renderURI(r *request.Request, fromVariables []byte) []byte {
	replace := h.replacementURI
	switch {
	case fromVariables != nil:
		return escapeUnsafe(r, fromVariables)
	case replace == nil && !r.URIChanged:
		return originFormTarget(r)
	}
	dst := r.Arena().Scratch()
	path := r.Path
	if replace != nil && !r.RewrittenWithBreak {
		dst = append(dst, replace...)
		path = path[min(len(h.locationPrefix), len(path)):]
	}
	dst = escapePath(dst, path)
	if len(r.Args) > 0 {
		dst = append(dst, '?')
		dst = append(dst, r.Args...)
	}
	return r.Arena().CommitScratch(dst)
}

// CacheKeySuffix returns what identifies the upstream's resource besides $proxy_host: its URI, after the path of a Unix socket. It
// returns nil if proxy_pass has neither, so that the request's own URI does.
func (h *Fetcher) CacheKeySuffix(r *request.Request) []byte {
	if h.upstreamKind != config.KindHTTP {
		return nil
	}
	socket := h.unixSocket
	var fromVariables []byte
	if h.urlTemplate != nil {
		u, _ := parseURL(h.urlTemplate.Value(r)) // Fetch reports the error
		fromVariables = u.uri
		if path, ok := bytes.CutPrefix(u.hostname, []byte("unix:")); ok {
			socket = path
		}
	}
	if len(socket) == 0 && fromVariables == nil && h.replacementURI == nil {
		return nil
	}
	uri := h.renderURI(r, fromVariables)
	if len(socket) == 0 {
		return uri
	}
	dst := append(r.Arena().Scratch(), ':')
	dst = append(append(dst, socket...), ':')
	return r.Arena().CommitScratch(append(dst, uri...))
}

// escapeUnsafe percent-encodes spaces and control characters in a URI from variables, which may contain decoded client
// input.
func escapeUnsafe(r *request.Request, target []byte) []byte {
	for i, c := range target {
		if c > ' ' && c != 0x7f {
			continue
		}
		dst := append(r.Arena().Scratch(), target[:i]...)
		for _, c := range target[i:] {
			if c > ' ' && c != 0x7f {
				dst = append(dst, c)
			} else {
				dst = append(dst, '%', hexDigits[c>>4], hexDigits[c&15])
			}
		}
		return r.Arena().CommitScratch(dst)
	}
	return target
}

// originFormTarget returns the request target as received. It adds the "/" that origin servers need if the path is missing,
// as in "GET http://host?x".
func originFormTarget(r *request.Request) []byte {
	t := r.URI()
	if len(t) > 0 && (t[0] == '/' || t[0] == '*') {
		return t
	}
	dst := append(r.Arena().Scratch(), '/')
	return r.Arena().CommitScratch(append(dst, t...))
}

// pathByteNeedsEscape marks the bytes that must be escaped in a path: control characters, space, delimiters and non-ASCII
// bytes.
var pathByteNeedsEscape = newEscapeTable(" \"#%<>?\\^`{|}")

func newEscapeTable(chars string) (t [256]bool) {
	for c := range t {
		t[c] = c < 0x20 || c >= 0x7f
	}
	for i := range len(chars) {
		t[chars[i]] = true
	}
	return t
}

const hexDigits = "0123456789ABCDEF"

// escapePath percent-encodes a decoded path.
func escapePath(dst, path []byte) []byte {
	for _, c := range path {
		if pathByteNeedsEscape[c] {
			dst = append(dst, '%', hexDigits[c>>4], hexDigits[c&15])
		} else {
			dst = append(dst, c)
		}
	}
	return dst
}
