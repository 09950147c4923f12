package cache

import (
	"bytes"
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// Flags of a stored response, kept in store.Meta.
const (
	flagNoCache            uint32 = 1 << iota // always revalidate before use
	flagMustRevalidate                        // must-revalidate or proxy-revalidate: never serve stale
	flagSMaxAge                               // s-maxage: serve stale only within the response's stale-while-revalidate or stale-if-error
	flagAcceptRanges                          // the upstream supports ranges
	flagRangesUnsupported                     // the upstream does not support ranges
	flagPartialContent                        // the entry is a 206 response and is served unchanged
	flagHeadOnly                              // the entry is a response to HEAD and has no body
	flagStoredByNginx                         // nginx would store the response too
	flagNotStoredByNginx                      // nginx would not; see migratedFlags
	flagAmbiguousValidator                    // see mayConfuseUsers
	flagPublic                                // public or s-maxage: the response is not for one user only
)

// cachePolicy holds the settings that decide what is cached and for how long.
type cachePolicy struct {
	followsRFC9111      bool
	statusLifetimes     []config.CacheValid
	maxHeuristicSeconds int64  // cap on a lifetime estimated from Last-Modified (proxy_cache_heuristic); 0 disables the estimate
	ignoredHeaders      uint64 // bit set of proxy_ignore_headers
	// keyIncludesRange allows storing 206 responses, because the configured cache key distinguishes ranges.
	keyIncludesRange bool
}

// candidateResponse is a response whose cacheability is being evaluated.
type candidateResponse struct {
	status                 int
	header                 *request.Header
	hasAuthorization       bool // the request had an Authorization header
	requestCacheControl    cacheControl
	now                    int64 // Unix seconds
	hasValidator           bool  // ETag or Last-Modified is present
	mayStorePartialContent bool  // the response is a slice or other 206 response that may be cached
}

// freshness says how long a response may be served. Times are Unix seconds.
type freshness struct {
	freshUntil, staleWhileRevalidate, staleIfError int64
	initialAgeSeconds                              int64 // age on arrival, in seconds
	flags                                          uint32
	headersNotToStore                              [2][]byte // header names listed in Cache-Control no-cache="..." and private="...", which are not stored
}

func (t *freshness) copyTo(m *store.Meta) {
	m.FreshUntil = t.freshUntil
	m.StaleWhileRevalidate = t.staleWhileRevalidate
	m.StaleIfError = t.staleIfError
	m.Age = t.initialAgeSeconds
	m.Flags = t.flags
}

func (p *cachePolicy) honorsHeader(id request.HeaderID) bool { return p.ignoredHeaders&(1<<id) == 0 }

// evaluateCacheability decides whether a response may be stored, and for how long.
func (p *cachePolicy) evaluateCacheability(k *candidateResponse) (t freshness, reason NotStoredReason) {
	if k.status < 200 {
		return t, SwitchingProtocols
	}
	if (k.status == http.StatusPartialContent || k.header.WillForward(request.HeaderContentRange)) && !p.keyIncludesRange && !k.mayStorePartialContent {
		return t, PartialResponse
	}
	if k.header.Has(request.HeaderXAccelRedirect) && p.honorsHeader(request.HeaderXAccelRedirect) {
		return t, AccelRedirected
	}
	reason = p.evaluateByNginxRules(k, &t)
	nginxFlag := flagStoredByNginx
	if reason != Stored {
		nginxFlag = flagNotStoredByNginx
	}
	t.flags |= nginxFlag
	if p.followsRFC9111 {
		t = freshness{flags: nginxFlag}
		reason = p.evaluateByRFC9111(k, &t)
	}
	t.flags |= flagsFromAcceptRanges(k.header)
	if k.status == http.StatusPartialContent {
		t.flags |= flagPartialContent
	}
	return t, reason
}

// flagsFromAcceptRanges returns the flag that corresponds to the upstream's Accept-Ranges header, or 0.
func flagsFromAcceptRanges(header *request.Header) uint32 {
	v, ok := header.Get(request.HeaderAcceptRanges)
	switch {
	case !ok:
		return 0
	case request.EqualFold(v, "none"):
		return flagRangesUnsupported
	}
	return flagAcceptRanges
}

// evaluateByNginxRules applies nginx's rules: only response headers count, and Age is ignored.
func (p *cachePolicy) evaluateByNginxRules(k *candidateResponse, t *freshness) NotStoredReason {
	if k.header.Has(request.HeaderSetCookie) && p.honorsHeader(request.HeaderSetCookie) {
		return SetsCookie
	}
	c := p.responseCacheControl(k)
	t.markIfPublic(&c)
	t.staleWhileRevalidate = max(c.staleWhileRevalidate, 0)
	t.staleIfError = max(c.staleIfError, 0)
	until, accel := p.parseAccelExpires(k)
	if accel {
		return t.applyAccelExpires(until)
	}
	lifetime := int64(0)
	found := false
	if p.honorsHeader(request.HeaderCacheControl) {
		switch {
		case c.noStore:
			return ResponseNoStore
		case c.private || c.privateFields != nil:
			return ResponsePrivate
		case c.noCache || c.noCacheFields != nil:
			return ResponseNoCache
		}
		lifetime = c.maxAge
		if c.sMaxAge >= 0 {
			lifetime = c.sMaxAge
		}
		if lifetime == 0 {
			return AlreadyStale
		}
		found = lifetime > 0
	}
	if v, ok := k.header.Get(request.HeaderExpires); ok && !found && p.honorsHeader(request.HeaderExpires) {
		at, ok := request.ParseDate(v)
		if !ok || at.Unix() < k.now {
			return AlreadyStale
		}
		lifetime = at.Unix() - k.now
		found = true
	}
	if !found {
		lifetime = p.lifetimeForStatus(k.status)
		if lifetime <= 0 {
			lifetime = p.heuristicLifetime(k)
		}
		if lifetime <= 0 {
			return NoFreshnessLifetime
		}
	}
	t.setFreshUntil(k.now + lifetime)
	return Stored
}

// markIfPublic sets flagPublic. X-Accel-Expires can have a response stored that is also private.
func (t *freshness) markIfPublic(c *cacheControl) {
	if (c.public || c.sMaxAge >= 0) && !c.private {
		t.flags |= flagPublic
	}
}

// responseCacheControl parses the response's Cache-Control, unless that header is ignored.
func (p *cachePolicy) responseCacheControl(k *candidateResponse) cacheControl {
	if !p.honorsHeader(request.HeaderCacheControl) {
		return emptyCacheControl()
	}
	return parseCacheControl(k.header)
}

// setFreshUntil sets the expiry time to valid, in Unix seconds, and converts the stale-while-revalidate and
// stale-if-error periods to absolute times.
func (t *freshness) setFreshUntil(valid int64) {
	t.freshUntil = valid
	if t.staleWhileRevalidate > 0 {
		t.staleWhileRevalidate += valid
	}
	if t.staleIfError > 0 {
		t.staleIfError += valid
	}
}

// parseAccelExpires parses X-Accel-Expires: either seconds, or "@" and a Unix time that may be in the past. until is 0 if
// the response must not be stored.
func (p *cachePolicy) parseAccelExpires(k *candidateResponse) (until int64, found bool) {
	v, ok := k.header.Get(request.HeaderXAccelExpires)
	if !ok || !p.honorsHeader(request.HeaderXAccelExpires) || len(v) == 0 {
		return 0, false
	}
	if v[0] == '@' {
		until = parseDecimal(v[1:])
		return max(until, 0), until >= 0
	}
	n := parseDeltaSeconds(v)
	if n <= 0 {
		return 0, n == 0
	}
	return k.now + n, true
}

// applyAccelExpires sets the expiry time from X-Accel-Expires.
func (t *freshness) applyAccelExpires(until int64) NotStoredReason {
	if until == 0 {
		return AccelExpiresZero
	}
	t.setFreshUntil(until)
	return Stored
}

// parseDecimal is like parseDeltaSeconds, but for larger values such as timestamps.
func parseDecimal(v []byte) int64 {
	n := int64(0)
	for _, c := range v {
		if c < '0' || c > '9' || n > 1<<50 {
			return -1
		}
		n = 10*n + int64(c-'0')
	}
	if len(v) == 0 {
		return -1
	}
	return n
}

// lifetimeForStatus returns the proxy_cache_valid time for a status, in seconds.
func (p *cachePolicy) lifetimeForStatus(status int) int64 {
	for _, v := range p.statusLifetimes {
		if v.Status == 0 || v.Status == status {
			return int64(v.Time / time.Second)
		}
	}
	return 0
}

// heuristicLifetime returns a tenth of the time between Last-Modified and Date (RFC 9111, 4.2.2), capped at
// proxy_cache_heuristic.
func (p *cachePolicy) heuristicLifetime(k *candidateResponse) int64 {
	if p.maxHeuristicSeconds == 0 || !isHeuristicallyCacheable(k.status) {
		return 0
	}
	v := validatorsFromHeader(k.header)
	if v.LastModified.IsZero() {
		return 0
	}
	return min((responseDate(k)-v.LastModified.Unix())/10, p.maxHeuristicSeconds)
}

// isHeuristicallyCacheable reports whether a status may be cached without an explicit lifetime (RFC 9110, 15.1).
func isHeuristicallyCacheable(status int) bool {
	switch status {
	case 200, 203, 204, 206, 300, 301, 308, 404, 405, 410, 414, 501:
		return true
	}
	return false
}

// evaluateByRFC9111 applies RFC 9111, 3 and 4.2. X-Accel-Expires targets this cache specifically, so it takes precedence over
// the general caching headers.
func (p *cachePolicy) evaluateByRFC9111(k *candidateResponse, t *freshness) NotStoredReason {
	c, isTargeted := p.cdnCacheControl(k)
	if !isTargeted {
		c = p.responseCacheControl(k)
	}
	t.markIfPublic(&c)
	t.headersNotToStore = [2][]byte{c.noCacheFields, c.privateFields}
	until, accel := p.parseAccelExpires(k)
	switch {
	case k.requestCacheControl.noStore:
		return RequestNoStore
	case k.header.Has(request.HeaderSetCookie) && p.honorsHeader(request.HeaderSetCookie) && !anyListContains([]byte("set-cookie"), t.headersNotToStore[:]):
		return SetsCookie
	case accel:
		t.initialAgeSeconds, _ = p.initialAge(k)
		t.setServeStaleLimits(&c)
		return t.applyAccelExpires(until)
	case c.mustUnderstand && !isUnderstoodStatus(k.status):
		return StatusNotUnderstood
	case c.noStore && !c.mustUnderstand:
		return ResponseNoStore
	case c.private:
		return ResponsePrivate
	case k.hasAuthorization && !c.public && !c.mustRevalidate && c.sMaxAge < 0:
		return RequestHasAuthorization
	}
	t.applyCacheControl(&c)
	lifetime := c.sMaxAge
	found := c.sMaxAge >= 0
	if !found {
		lifetime = c.maxAge
		found = c.maxAge >= 0
	}
	if !found && !isTargeted && p.honorsHeader(request.HeaderExpires) {
		lifetime, found = expiresLifetime(k)
	}
	if !found {
		lifetime = -1
	}
	return p.setLifetimeByRFC9111(k, lifetime, t)
}

// applyCacheControl records the directives that govern serving a stale response.
func (t *freshness) applyCacheControl(c *cacheControl) {
	if c.noCache {
		t.flags |= flagNoCache
	}
	if c.sMaxAge >= 0 {
		t.flags |= flagSMaxAge
	}
	t.setServeStaleLimits(c)
}

// setServeStaleLimits records how long the response may be served after it becomes stale.
func (t *freshness) setServeStaleLimits(c *cacheControl) {
	if c.mustRevalidate || c.proxyRevalidate {
		t.flags |= flagMustRevalidate
		return
	}
	t.staleWhileRevalidate = max(c.staleWhileRevalidate, 0)
	t.staleIfError = max(c.staleIfError, 0)
}

// setLifetimeByRFC9111 sets the expiry time (RFC 9111, 4.2.1). lifetime is the response's explicit lifetime, or -1 if it has
// none.
func (p *cachePolicy) setLifetimeByRFC9111(k *candidateResponse, lifetime int64, t *freshness) NotStoredReason {
	age, known := p.initialAge(k)
	t.initialAgeSeconds = age
	mustRevalidate := t.flags&flagNoCache != 0
	switch {
	case lifetime >= 0 && !known:
		lifetime = min(lifetime, age) // invalid Age: treat as expired
	case lifetime < 0 && t.flags&flagNotStoredByNginx != 0 && !mustRevalidate:
		return NoFreshnessLifetime // a directive must not give a lifetime to what may be personal
	case lifetime < 0:
		lifetime = p.lifetimeForStatus(k.status)
		if lifetime > 0 {
			age = 0 // a proxy_cache_valid lifetime starts now, so ignore the response's age
		} else {
			lifetime = p.heuristicLifetime(k)
			if (lifetime <= 0 || !known) && !mustRevalidate {
				return NoFreshnessLifetime
			}
		}
	}
	if mustRevalidate {
		t.setFreshUntil(k.now)
		if !k.hasValidator {
			return ResponseNoCache
		}
		return Stored
	}
	t.setFreshUntil(k.now + lifetime - age)
	if t.freshUntil <= k.now && !k.hasValidator && t.staleWhileRevalidate <= k.now && t.staleIfError <= k.now {
		return AlreadyStale
	}
	return Stored
}

// expiresLifetime returns Expires minus Date. An invalid Expires counts as already expired.
func expiresLifetime(k *candidateResponse) (lifetime int64, found bool) {
	v, ok := k.header.Get(request.HeaderExpires)
	if !ok {
		return 0, false
	}
	at, ok := request.ParseDate(v)
	if !ok {
		return 0, true
	}
	return max(at.Unix()-responseDate(k), 0), true
}

// responseDate returns the time in the Date header, or the current time if there is no valid one.
func responseDate(k *candidateResponse) int64 {
	if v, ok := k.header.Get(request.HeaderDate); ok {
		if at, ok := request.ParseDate(v); ok {
			return at.Unix()
		}
	}
	return k.now
}

// initialAge returns the age of the response on arrival (RFC 9111, 4.2.3). Only the first Age value counts. If that is
// not a number, known is false and the remaining freshness cannot be determined.
func (p *cachePolicy) initialAge(k *candidateResponse) (age int64, known bool) {
	age = max(k.now-responseDate(k), 0)
	v, ok := k.header.Get(request.HeaderAge)
	if !ok || !p.honorsHeader(request.HeaderAge) {
		return age, true
	}
	first, _, _ := bytes.Cut(v, []byte(","))
	ageValue := parseDeltaSeconds(ascii.TrimSpace(first))
	return max(age, ageValue), ageValue >= 0
}

// isUnderstoodStatus reports whether weir implements all caching requirements of a status (must-understand).
func isUnderstoodStatus(status int) bool {
	switch status {
	case 200, 203, 204, 206, 300, 301, 302, 303, 307, 308, 404, 405, 410, 414, 451, 501:
		return true
	}
	return false
}
