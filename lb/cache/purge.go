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
}
