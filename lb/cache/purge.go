package cache

import (
	"net/http"

	"github.com/weir-lb/weir/lb/request"
)

// purgeKey removes the stored and in-flight responses for the request's key. A key that ends in "*" is a prefix. It
// responds with 204, with 404 if nothing matched, or with 500 if entries may remain (the store logs the error).
func (c *Cache) purgeKey(r *request.Request, z *Zone) request.Action {
	key := c.cacheKey(r)
	if r.Failed() {
		return r.Reject(http.StatusInternalServerError)
	}
	found, err := z.Purge(key)
	found = z.sharePurge(key, true) || found
	switch {
	case err != nil:
		return r.Reject(http.StatusInternalServerError)
	case !found:
		return r.Reject(http.StatusNotFound)
	}
	return r.Reject(http.StatusNoContent)
}

// invalidate removes the entries for a key after a successful unsafe request. Unlike purgeKey it treats "*" literally,
// so that clients cannot empty the cache.
func (z *Zone) invalidate(keyText []byte) {
	_, _ = z.Remove(keyText) // the store logs errors; the response is valid regardless
	z.sharePurge(keyText, false)
}

// PurgeFunc repeats the removal of a key in other processes, and reports whether they had an entry. explicit is true for a purge
// request, whose key may be a prefix, and false for an invalidation.
type PurgeFunc func(z *Zone, key string, explicit bool) (found bool)

// SharePurges has f called after each purge and invalidation.
func (s *Set) SharePurges(f PurgeFunc) { s.onPurge.Store(&f) }

func (z *Zone) sharePurge(key []byte, explicit bool) (found bool) {
	f := z.set.onPurge.Load()
	return f != nil && (*f)(z, string(key), explicit)
}
