package canary

import "bytes"

// The limits of a route. Nodes merge their counts by route, so all versions should derive the same one.
const (
	maxMethodLen  = 10
	maxSegments   = 4
	maxSegmentLen = 24
	maxRouteLen   = maxMethodLen + len(" ") + maxSegments*(len("/")+maxSegmentLen)
)

// appendRoute appends the method and the first segments of a request target, with * for each ID, as in "GET /users/*/orders".
func appendRoute(dst, method, target []byte, segments int) []byte {
	dst = append(dst, method[:min(len(method), maxMethodLen)]...)
	dst = append(dst, ' ')
	path, _, _ := bytes.Cut(target, []byte("?"))
	path = bytes.TrimPrefix(path, []byte("/"))
	for hasMore := true; hasMore && segments > 0; segments-- {
		var segment []byte
		segment, path, hasMore = bytes.Cut(path, []byte("/"))
		dst = append(dst, '/')
		if isID(segment) {
			dst = append(dst, '*')
		} else {
			dst = append(dst, segment...)
		}
	}
	return dst
}

// isID reports whether a path segment looks like data. A name may have one digit, as "v2" does, but does not begin with it.
func isID(segment []byte) bool {
	if len(segment) > maxSegmentLen {
		return true
	}
	hasDigit := false
	for i, c := range segment {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', c == '-', c == '_', c == '.':
		case c < '0', c > '9', i == 0, hasDigit:
			return true
		default:
			hasDigit = true
		}
	}
	return false
}
