package cache

import (
	"net/http"

	"github.com/weir-lb/weir/lb/request"
)

// purgeKey removes what is stored for the key of a request, or on its way from
// the upstream: 204, or 404 where there is nothing. A key that ends in "*" stands for all that begin so. Where
// something may be left, which the store has logged, the answer is 500.
func (c *Cache) purgeKey(r *request.Request, z *Zone) request.Verdict {
	key := c.keyOf(r)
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

// invalidate removes what is stored for a key, as a request that changes the
// resource has succeeded. Other than with purgeKey, a "*" is a letter: no
// client may empty the cache by asking for it.
func (z *Zone) invalidate(text []byte) {
	_, _ = z.Remove(text) // logged by the store; the reply that is due has come
	z.sharePurge(text, false)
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
