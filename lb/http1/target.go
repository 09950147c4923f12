package http1

import (
	"bytes"

	"github.com/weir-lb/weir/lb/request"
)

// SplitTarget splits a request target into path and query. A fragment, which is not valid in a request, is discarded.
// path is empty for an absolute-form target without one; DecodePath turns that into "/".
func SplitTarget(target []byte) (path, args []byte, hasArgs bool) {
	if i := bytes.IndexByte(target, '#'); i >= 0 {
		target = target[:i:i]
	}
	i := bytes.IndexByte(target, '?')
	if i < 0 {
		return target, nil, false
	}
	return target[:i:i], target[i+1:], true
}

// Bits of pathByteClasses.
const (
	pathByteSlash = 1 << iota
	pathByteDot
	pathBytePercent // "%", which starts a percent-escape
)

var pathByteClasses = [256]uint8{'/': pathByteSlash, '.': pathByteDot, '%': pathBytePercent}

// DecodePath decodes and normalizes a path for location matching ($uri). It decodes percent-escapes, resolves "." and
// ".." segments and, with mergeSlashes, collapses repeated slashes. If nothing changes, it returns raw and sets plain;
// otherwise it appends the result to dst. It rejects ".." above the root, "%00" and malformed escapes.
func DecodePath(dst, raw []byte, mergeSlashes bool) (path []byte, plain bool, err *request.Error) {
	if isNormalized(raw, mergeSlashes) {
		return raw, true, nil
	}
	d := pathDecoder{out: dst, pathStart: len(dst), mergeSlashes: mergeSlashes}
	if !d.decode(raw) {
		return nil, false, requestError(400, "client sent invalid request while reading client request line")
	}
	path = d.out[d.pathStart:]
	if bytes.Equal(path, raw) { // the path was already normalized: its dots were not "." or ".." segments
		return raw, true, nil
	}
	return path, false, nil
}

// DecodeRedirectPath decodes the path of an internal redirect requested by an upstream. safe is false if the path is
// empty or has a ".." segment, which matters because part of the path may come from the client.
func DecodeRedirectPath(dst, raw []byte) (path []byte, safe bool) {
	d := pathDecoder{out: dst, pathStart: len(dst)}
	safe = len(raw) > 0 && d.decode(raw) && !d.sawDotDot
	return d.out[d.pathStart:], safe
}

// isNormalized is a quick check that raw needs no decoding: it has no "%", no "/." and, with mergeSlashes, no "//".
func isNormalized(raw []byte, mergeSlashes bool) bool {
	if len(raw) == 0 {
		return false
	}
	slash := false
	for _, c := range raw {
		class := pathByteClasses[c]
		if class == 0 {
			slash = false
			continue
		}
		if class == pathBytePercent || (slash && (class == pathByteDot || mergeSlashes)) {
			return false
		}
		slash = class == pathByteSlash
	}
	return true
}

// pathDecoder builds a normalized path segment by segment.
type pathDecoder struct {
	out          []byte
	pathStart    int // offset of the path in out
	mergeSlashes bool

	sawDotDot bool
}

// decode normalizes raw. Encoded slashes and dots are treated like literal ones.
func (d *pathDecoder) decode(raw []byte) bool {
	if len(raw) == 0 || raw[0] != '/' {
		d.out = append(d.out, '/')
	}
	for i := 0; i < len(raw); i++ {
		c := raw[i]
		if c == '%' {
			if len(raw)-i < 3 {
				return false
			}
			high, okHigh := request.Unhex(raw[i+1])
			low, okLow := request.Unhex(raw[i+2])
			c = high<<4 | low
			if !okHigh || !okLow || c == 0 {
				return false
			}
			i += 2
		}
		if c != '/' {
			d.out = append(d.out, c)
			continue
		}
		dots, ok := d.endSegment()
		if !ok {
			return false
		}
		if dots || (d.mergeSlashes && len(d.out) > d.pathStart && d.out[len(d.out)-1] == '/') {
			continue
		}
		d.out = append(d.out, '/')
	}
	_, ok := d.endSegment()
	return ok
}

// endSegment resolves the last segment if it is "." or "..", leaving a trailing slash in out. ok is false if that would
// go above the root.
func (d *pathDecoder) endSegment() (dots, ok bool) {
	p := d.out[d.pathStart:]
	i := bytes.LastIndexByte(p, '/')
	if i < 0 {
		return false, true
	}
	switch string(p[i+1:]) {
	case ".":
	case "..":
		d.sawDotDot = true
		i = bytes.LastIndexByte(p[:i], '/')
		if i < 0 {
			return false, false
		}
	default:
		return false, true
	}
	d.out = d.out[:d.pathStart+i+1]
	return true, true
}
