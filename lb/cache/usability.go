package cache

import (
	"bytes"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// entryUsability says whether a stored response can satisfy a request.
type entryUsability uint8

const (
	entryFresh             entryUsability = iota // the entry is fresh and can be served
	entryExpired                                 // the entry has expired
	entryNeedsRevalidation                       // the client demands revalidation
	entryWithinMaxStale                          // expired, but within the client's max-stale
)

// checkFreshness returns the usability of a stored response for a request (RFC 9111, 4 and 5.2.1).
func (p *cachePolicy) checkFreshness(m *store.Meta, requestControl *cacheControl, now int64) entryUsability {
	if !p.followsRFC9111 && !needsExplicitPermission(m) {
		if m.FreshUntil >= now {
			return entryFresh
		}
		return entryExpired
	}
	age := m.Age + now - m.StoredAt
	fresh := m.FreshUntil > now && m.Flags&flagNoCache == 0
	// Clients can force revalidation of an entry at most once a second.
	if now > m.StoredAt && (requestControl.noCache || (requestControl.maxAge >= 0 && age > requestControl.maxAge)) {
		if !fresh {
			return entryExpired
		}
		return entryNeedsRevalidation
	}
	switch {
	case fresh && requestControl.minFresh >= 0 && m.FreshUntil-now < requestControl.minFresh:
		return entryNeedsRevalidation
	case fresh:
		return entryFresh
	case requestControl.maxStale >= 0 && !p.forbidsStale(m) && now-m.FreshUntil <= requestControl.maxStale:
		return entryWithinMaxStale
	}
	return entryExpired
}

// canServeStale reports whether a stale response may be served, either because proxy_cache_use_stale allows it
// (configured) or because the response's own stale window, which ends at until, is still open.
func (p *cachePolicy) canServeStale(m *store.Meta, configured bool, until, now int64) bool {
	if now < until {
		return m.Flags&flagNoCache == 0
	}
	return configured && !p.forbidsStale(m)
}

// forbidsStale reports whether neither a directive nor a client can have a stale response served.
func (p *cachePolicy) forbidsStale(m *store.Meta) bool {
	return p.mustRevalidate(m) || needsExplicitPermission(m)
}

// mustRevalidate reports whether a response's Cache-Control forbids its use while stale (RFC 9111, 4.2.4).
func (p *cachePolicy) mustRevalidate(m *store.Meta) bool {
	return p.followsRFC9111 && m.Flags&(flagNoCache|flagMustRevalidate|flagSMaxAge) != 0
}

// needsExplicitPermission reports whether nginx would not have stored a response, such as one with max-age=0. Configurations rely on
// that to keep users' responses apart, so it is served without revalidation only for as long as its own headers allow.
func needsExplicitPermission(m *store.Meta) bool {
	return migratedFlags(m)&flagNotStoredByNginx != 0
}

// mayShareFetch reports whether a response that one request is still fetching may be served to those that wait for it.
func mayShareFetch(m *store.Meta, now int64) bool {
	return !needsExplicitPermission(m) || (m.Flags&flagNoCache == 0 && now < max(m.FreshUntil, m.StaleWhileRevalidate))
}

// mayConfuseUsers reports whether a revalidation for r could confirm the response of another user. A modification time and a weak ETag,
// which Express derives from that time and the size, can be equal for the files of two users.
func mayConfuseUsers(r *request.Request, etag []byte) bool {
	isStrong := len(etag) > 0 && !bytes.HasPrefix(etag, []byte("W/"))
	return !isStrong && (r.Header.Has(request.HeaderCookie) || r.Header.Has(request.HeaderAuthorization))
}
