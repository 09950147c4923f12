package request

import (
	"bytes"
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
)

// Validators identify a version of a resource (RFC 9110, 8.8).
type Validators struct {
	ETag         []byte    // nil if there is none
	LastModified time.Time // in whole seconds; zero if unknown
}

// CheckPreconditions evaluates the conditional headers of a request that would otherwise get a 200. It returns 304,
// 412, or 0 if the request should proceed.
//
// As in nginx, and unlike RFC 9110, 13.2.2, If-None-Match does not override If-Modified-Since: a 304 requires both to
// agree.
func CheckPreconditions(h *Header, v Validators, mode config.IfModifiedSinceMode) int {
	if since, ok := h.Get(HeaderIfUnmodifiedSince); ok && !unmodifiedSince(since, v) {
		return http.StatusPreconditionFailed
	}
	if list, ok := h.Get(HeaderIfMatch); ok && !MatchETag(list, v.ETag, false) {
		return http.StatusPreconditionFailed
	}
	since, hasSince := h.Get(HeaderIfModifiedSince)
	list, hasNoneMatch := h.Get(HeaderIfNoneMatch)
	switch {
	case !hasSince && !hasNoneMatch:
		return 0
	case hasSince && modifiedSince(since, v, mode):
		return 0
	case hasNoneMatch && !MatchETag(list, v.ETag, true):
		return 0
	}
	return http.StatusNotModified
}

func unmodifiedSince(since []byte, v Validators) bool {
	t, ok := ParseDate(since)
	return ok && !v.LastModified.IsZero() && !t.Before(v.LastModified)
}

func modifiedSince(since []byte, v Validators, mode config.IfModifiedSinceMode) bool {
	if v.LastModified.IsZero() || mode == config.ModifiedSinceOff {
		return true
	}
	t, ok := ParseDate(since)
	if !ok {
		return true
	}
	if mode == config.ModifiedSinceBefore {
		return t.Before(v.LastModified)
	}
	return !t.Equal(v.LastModified)
}

// MatchETag reports whether etag is in an If-Match or If-None-Match list. weak selects weak comparison (RFC 9110,
// 8.8.3.2). "*" matches any resource, even one without an ETag.
func MatchETag(list, etag []byte, weak bool) bool {
	if string(list) == "*" {
		return true
	}
	if etag == nil {
		return false
	}
	if weak {
		etag = bytes.TrimPrefix(etag, []byte("W/"))
	}
	for len(list) > 0 {
		list = bytes.TrimLeft(list, " \t,")
		if weak {
			list = bytes.TrimPrefix(list, []byte("W/"))
		}
		if rest, ok := bytes.CutPrefix(list, etag); ok {
			rest = bytes.TrimLeft(rest, " \t")
			if len(rest) == 0 || rest[0] == ',' {
				return true
			}
		}
		next := bytes.IndexByte(list, ',')
		if next < 0 {
			return false
		}
		list = list[next:]
	}
	return false
}

// CheckIfRange reports whether If-Range is absent or matches the resource's ETag or date (RFC 9110, 13.1.5).
func CheckIfRange(h *Header, v Validators) bool {
	condition, ok := h.Get(HeaderIfRange)
	if !ok {
		return true
	}
	if n := len(condition); n >= 2 && condition[n-1] == '"' {
		return v.ETag != nil && bytes.Equal(condition, v.ETag) && condition[0] == '"'
	}
	t, ok := ParseDate(condition)
	return ok && !v.LastModified.IsZero() && t.Equal(v.LastModified)
}

// RangeApplies reports whether the Range header applies to the pending response. header holds the upstream's response
// headers, or is nil if there are none.
func (r *Request) RangeApplies(header *Header, v Validators) bool {
	if !r.Header.Has(HeaderRange) {
		return false
	}
	before := r.Response.Header
	if header != nil {
		r.Response.Header = header
		defer func() { r.Response.Header = before }()
	}
	if loc, ok := r.Location.(ValidatorOverrider); ok && r.Header.Has(HeaderIfRange) {
		v = loc.FinalValidators(r, v)
	}
	return CheckIfRange(&r.Header, v) && !r.Location.TransformsBody(r)
}

// ValidatorOverrider is implemented by a Location that can replace the validators of a response (add_header).
type ValidatorOverrider interface {
	// FinalValidators returns the validators that the client sees in place of v.
	FinalValidators(r *Request, v Validators) Validators
}

// CheckPreconditionsRFC9110 is like CheckPreconditions but follows RFC 9110, 13.2.2: If-Match overrides
// If-Unmodified-Since, and If-None-Match overrides If-Modified-Since, which yields 304 for the modification date or any
// later date.
func CheckPreconditionsRFC9110(h *Header, v Validators) int {
	if list, ok := h.Get(HeaderIfMatch); ok {
		if !MatchETag(list, v.ETag, false) {
			return http.StatusPreconditionFailed
		}
	} else if since, ok := h.Get(HeaderIfUnmodifiedSince); ok && !v.LastModified.IsZero() && !unmodifiedSince(since, v) {
		if _, isDate := ParseDate(since); isDate {
			return http.StatusPreconditionFailed
		}
	}
	if list, ok := h.Get(HeaderIfNoneMatch); ok {
		if MatchETag(list, v.ETag, true) {
			return http.StatusNotModified
		}
		return 0
	}
	if since, ok := h.Get(HeaderIfModifiedSince); ok && !modifiedSince(since, v, config.ModifiedSinceBefore) {
		return http.StatusNotModified
	}
	return 0
}
