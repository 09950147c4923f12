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
	flagNoCache        uint32 = 1 << iota // always revalidate before use
	flagMustRevalidate                    // must-revalidate or proxy-revalidate: never serve stale
	flagSMaxAge                           // s-maxage: serve stale only if the response allows it
	flagAcceptRanges                      // the upstream supports ranges
	flagNoRanges                          // the upstream does not support ranges
	flagPartial                           // a 206 response, served as is
)

// policy holds the settings that decide what is cached and for how long.
type policy struct {
	rfc            bool
	valid          []config.CacheValid
	maxHeuristic   int64  // proxy_cache_heuristic in seconds
	ignoredHeaders uint64 // bit set of proxy_ignore_headers
	// keyIncludesRange allows storing 206 responses, because the configured cache key distinguishes ranges.
	keyIncludesRange bool
}

// candidate is a response whose cacheability is being evaluated.
type candidate struct {
	status           int
	header           *request.Header
	hasAuthorization bool         // the request had an Authorization header
	requestControl   cacheControl // the request's Cache-Control
	now              int64        // Unix seconds
	hasValidator     bool         // ETag or Last-Modified is present
	isStorablePart   bool         // a slice or partial response that may be stored
}

// freshness says how long a response may be served. Times are Unix seconds.
type freshness struct {
	freshUntil, staleWhileRevalidate, staleIfError int64
	age                                            int64 // age on arrival, in seconds
	flags                                          uint32
	omitHeaders                                    [2][]byte // lists of header names not to store
}

func (t *freshness) copyTo(m *store.Meta) {
	m.FreshUntil, m.StaleWhileRevalidate, m.StaleIfError = t.freshUntil, t.staleWhileRevalidate, t.staleIfError
	m.Age, m.Flags = t.age, t.flags
}

func (p *policy) honors(id request.HeaderID) bool { return p.ignoredHeaders&(1<<id) == 0 }

// evaluate decides whether a response may be stored, and for how long.
func (p *policy) evaluate(k *candidate) (t freshness, reason Reason) {
	if k.status < 200 {
		return t, SwitchingProtocols
	}
	if (k.status == http.StatusPartialContent || k.header.HasUnskipped(request.HeaderContentRange)) && !p.keyIncludesRange && !k.isStorablePart {
		return t, PartialResponse
	}
	if k.header.Has(request.HeaderXAccelRedirect) && p.honors(request.HeaderXAccelRedirect) {
		return t, AccelRedirected
	}
	if p.rfc {
		reason = p.evaluateRFC(k, &t)
	} else {
		reason = p.evaluateNginx(k, &t)
	}
	t.flags |= rangeFlags(k.header)
	if k.status == http.StatusPartialContent {
		t.flags |= flagPartial
	}
	return t, reason
}

// rangeFlags returns the flag that corresponds to the upstream's Accept-Ranges header, or 0.
func rangeFlags(header *request.Header) uint32 {
	v, ok := header.Get(request.HeaderAcceptRanges)
	switch {
	case !ok:
		return 0
	case request.EqualFold(v, []byte("none")):
		return flagNoRanges
	}
	return flagAcceptRanges
}

// evaluateNginx applies nginx's rules: only response headers count, and Age is ignored.
func (p *policy) evaluateNginx(k *candidate, t *freshness) Reason {
	if k.header.Has(request.HeaderSetCookie) && p.honors(request.HeaderSetCookie) {
		return SetsCookie
	}
	c := p.responseCacheControl(k)
	t.staleWhileRevalidate, t.staleIfError = max(c.staleWhileRevalidate, 0), max(c.staleIfError, 0)
	until, accel := p.accelExpires(k)
	if accel {
		return t.applyAccelExpires(until)
	}
	lifetime, found := int64(0), false
	if p.honors(request.HeaderCacheControl) {
		switch {
		case c.noStore:
			return ResponseNoStore
		case c.private || c.privateFields != nil:
			return ResponsePrivate
		case c.noCache || c.noCacheFields != nil:
			return ResponseNoCache
		}
		if lifetime = c.maxAge; c.sMaxAge >= 0 {
			lifetime = c.sMaxAge
		}
		if lifetime == 0 {
			return AlreadyStale
		}
		found = lifetime > 0
	}
	if v, ok := k.header.Get(request.HeaderExpires); ok && !found && p.honors(request.HeaderExpires) {
		at, ok := request.ParseDate(v)
		if !ok || at.Unix() < k.now {
			return AlreadyStale
		}
		lifetime, found = at.Unix()-k.now, true
	}
	if !found {
		if lifetime = p.lifetimeForStatus(k.status); lifetime <= 0 {
			lifetime = p.heuristicLifetime(k)
		}
		if lifetime <= 0 {
			return NoLifetime
		}
	}
	t.setFreshUntil(k.now + lifetime)
	return Stored
}

// responseCacheControl parses the response's Cache-Control, unless that header is ignored.
func (p *policy) responseCacheControl(k *candidate) cacheControl {
	if !p.honors(request.HeaderCacheControl) {
		return emptyCacheControl()
	}
	return parseCacheControl(k.header)
}

// setFreshUntil sets the expiry time and converts the stale windows from durations to absolute times.
func (t *freshness) setFreshUntil(valid int64) {
	t.freshUntil = valid
	if t.staleWhileRevalidate > 0 {
		t.staleWhileRevalidate += valid
	}
	if t.staleIfError > 0 {
		t.staleIfError += valid
	}
}

// accelExpires parses X-Accel-Expires: either seconds, or "@" and a Unix time that may be in the past. until is 0 if
// the response must not be stored.
func (p *policy) accelExpires(k *candidate) (until int64, found bool) {
	v, ok := k.header.Get(request.HeaderXAccelExpires)
	if !ok || !p.honors(request.HeaderXAccelExpires) || len(v) == 0 {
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
func (t *freshness) applyAccelExpires(until int64) Reason {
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
func (p *policy) lifetimeForStatus(status int) int64 {
	for _, v := range p.valid {
		if v.Status == 0 || v.Status == status {
			return int64(v.Time / time.Second)
		}
	}
	return 0
}

// heuristicLifetime returns a tenth of the time between Last-Modified and Date (RFC 9111, 4.2.2), capped at
// proxy_cache_heuristic.
func (p *policy) heuristicLifetime(k *candidate) int64 {
	if p.maxHeuristic == 0 || !isHeuristicallyCacheable(k.status) {
		return 0
	}
	v := validatorsFromHeader(k.header)
	if v.LastModified.IsZero() {
		return 0
	}
	return min((responseDate(k)-v.LastModified.Unix())/10, p.maxHeuristic)
}

// isHeuristicallyCacheable reports whether a status may be cached without an explicit lifetime (RFC 9110, 15.1).
func isHeuristicallyCacheable(status int) bool {
	switch status {
	case 200, 203, 204, 206, 300, 301, 308, 404, 405, 410, 414, 501:
		return true
	}
	return false
}

// evaluateRFC applies RFC 9111, 3 and 4.2. X-Accel-Expires targets this cache specifically, so it takes precedence over
// the general caching headers.
func (p *policy) evaluateRFC(k *candidate, t *freshness) Reason {
	c, isTargeted := p.cdnCacheControl(k)
	if !isTargeted {
		c = p.responseCacheControl(k)
	}
	t.omitHeaders = [2][]byte{c.noCacheFields, c.privateFields}
	until, accel := p.accelExpires(k)
	switch {
	case k.requestControl.noStore:
		return RequestNoStore
	case k.header.Has(request.HeaderSetCookie) && p.honors(request.HeaderSetCookie) && !anyListContains([]byte("set-cookie"), t.omitHeaders[:]):
		return SetsCookie
	case accel:
		t.age, _ = p.initialAge(k)
		t.setStaleWindows(&c)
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
	lifetime, found := c.sMaxAge, c.sMaxAge >= 0
	if !found {
		lifetime, found = c.maxAge, c.maxAge >= 0
	}
	if !found && !isTargeted && p.honors(request.HeaderExpires) {
		lifetime, found = expiresLifetime(k)
	}
	if !found {
		lifetime = -1
	}
	return p.setLifetimeRFC(k, lifetime, t)
}

// applyCacheControl records the directives that govern serving a stale response.
func (t *freshness) applyCacheControl(c *cacheControl) {
	if c.noCache {
		t.flags |= flagNoCache
	}
	if c.sMaxAge >= 0 {
		t.flags |= flagSMaxAge
	}
	t.setStaleWindows(c)
}

// setStaleWindows records how long the response may be served after it becomes stale.
func (t *freshness) setStaleWindows(c *cacheControl) {
	if c.mustRevalidate || c.proxyRevalidate {
		t.flags |= flagMustRevalidate
		return
	}
	t.staleWhileRevalidate, t.staleIfError = max(c.staleWhileRevalidate, 0), max(c.staleIfError, 0)
}

// setLifetimeRFC sets the expiry time (RFC 9111, 4.2.1). lifetime is the response's explicit lifetime, or -1 if it has
// none.
func (p *policy) setLifetimeRFC(k *candidate, lifetime int64, t *freshness) Reason {
	age, known := p.initialAge(k)
	t.age = age
	mustRevalidate := t.flags&flagNoCache != 0
	switch {
	case lifetime >= 0 && !known:
		lifetime = age // invalid Age: treat as expired
	case lifetime < 0:
		if lifetime = p.lifetimeForStatus(k.status); lifetime > 0 {
			age = 0 // proxy_cache_valid counts from now
		} else if lifetime = p.heuristicLifetime(k); (lifetime <= 0 || !known) && !mustRevalidate {
			return NoLifetime
		}
	}
	if mustRevalidate {
		if t.setFreshUntil(k.now); !k.hasValidator {
			return ResponseNoCache
		}
		return Stored
	}
	if t.setFreshUntil(k.now + lifetime - age); t.freshUntil <= k.now && !k.hasValidator && t.staleWhileRevalidate <= k.now && t.staleIfError <= k.now {
		return AlreadyStale
	}
	return Stored
}

// expiresLifetime returns Expires minus Date. An invalid Expires counts as already expired.
func expiresLifetime(k *candidate) (lifetime int64, found bool) {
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
func responseDate(k *candidate) int64 {
	if v, ok := k.header.Get(request.HeaderDate); ok {
		if at, ok := request.ParseDate(v); ok {
			return at.Unix()
		}
	}
	return k.now
}

// initialAge returns the age of the response on arrival (RFC 9111, 4.2.3). Only the first Age value counts. If that is
// not a number, known is false and the remaining freshness cannot be determined.
func (p *policy) initialAge(k *candidate) (age int64, known bool) {
	age = max(k.now-responseDate(k), 0)
	v, ok := k.header.Get(request.HeaderAge)
	if !ok || !p.honors(request.HeaderAge) {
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

// usability says whether a stored response can satisfy a request.
type usability uint8

const (
	useFresh      usability = iota // fresh: serve it
	useStale                       // expired
	useRevalidate                  // the client demands revalidation
	useMaxStale                    // expired, but within the client's max-stale
)

// checkFreshness returns the usability of a stored response for a request (RFC 9111, 4 and 5.2.1).
func (p *policy) checkFreshness(m *store.Meta, requestControl *cacheControl, now int64) usability {
	if !p.rfc {
		if m.FreshUntil >= now {
			return useFresh
		}
		return useStale
	}
	age := m.Age + now - m.StoredAt
	fresh := m.FreshUntil > now && m.Flags&flagNoCache == 0
	// Clients can force revalidation of an entry at most once a second.
	if now > m.StoredAt && (requestControl.noCache || requestControl.maxAge >= 0 && age > requestControl.maxAge) {
		if !fresh {
			return useStale
		}
		return useRevalidate
	}
	switch {
	case fresh && requestControl.minFresh >= 0 && m.FreshUntil-now < requestControl.minFresh:
		return useRevalidate
	case fresh:
		return useFresh
	case requestControl.maxStale >= 0 && m.Flags&(flagNoCache|flagMustRevalidate|flagSMaxAge) == 0 && now-m.FreshUntil <= requestControl.maxStale:
		return useMaxStale
	}
	return useStale
}

// canServeStale reports whether a stale response may be served, either because proxy_cache_use_stale allows it
// (configured) or because the response's own stale window, which ends at until, is still open.
func (p *policy) canServeStale(m *store.Meta, configured bool, until, now int64) bool {
	if now < until {
		return !p.rfc || m.Flags&flagNoCache == 0
	}
	return configured && (!p.rfc || m.Flags&(flagNoCache|flagMustRevalidate|flagSMaxAge) == 0)
}
