package proxy

import "github.com/weir-lb/weir/lb/request"

// renderURI builds the upstream request URI by the rules of proxy_pass:
//
//   - Without a URI, it is the client's URI byte for byte, or the rewritten path.
//   - With a URI, that URI replaces the location's prefix. A path set by
//     "rewrite … break" is sent unchanged.
//   - With variables, it is their value, or the client's URI if they give none.
func (x *upstreamFetch) renderURI() {
	r := x.r
	h := x.fetcher
	replace := h.replacementURI
	whole := false
	if h.urlTemplate != nil {
		replace = x.uriFromVariables
		whole = true
	}
	switch {
	case replace == nil && !r.URIChanged:
		x.uri = originFormTarget(r)
		return
	case whole && replace != nil:
		x.uri = escapeUnsafe(r, replace)
		return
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
	x.uri = r.Arena().CommitScratch(dst)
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
