package cache

import (
	"strings"
	"time"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// explain describes what the cache would do with a dry-run request, then passes the request to the next Fetcher.
func (c *Cache) explain(r *request.Request, z *Zone) (request.ResponseBody, request.Action) {
	l := cacheLookup{c: c, r: r, z: z, now: r.Start.Unix()}
	key := c.cacheKey(r)
	l.setKey(key)
	r.Explainf("cache %q: key %q", z.Name(), key)
	if c.partitioner != nil {
		r.Explainf("cache %q: responses are stored separately by %s", z.Name(), strings.Join(c.partitioner.names, ", "))
	}
	e := r.Explanation
	if r.Main() == r {
		e.CacheZone = z.Name()
		e.CacheKey = string(key)
		e.CacheSliced = c.slicingEnabled && (!c.keyIncludesSlice || strings.HasSuffix(c.Key.Value, "$slice_range"))
	}
	switch {
	case anyConditionTrue(c.purgeConditions, r):
		r.Explainf("cache %q: proxy_cache_purge matches, so the cached response would be purged", z.Name())
		if e.Test != nil {
			return nil, request.Done
		}
	case !c.cachesMethod(r.MethodID):
		r.Explainf("cache %q: not used, the request method is not in proxy_cache_methods", z.Name())
	case anyConditionTrue(c.bypassConditions, r):
		r.Explainf("cache %q: bypassed by proxy_cache_bypass", z.Name())
		if e.Test != nil {
			return l.fetchForTest(request.CacheBypass)
		}
	case len(l.keyText) > store.MaxKeyLen:
		r.Explainf("cache %q: %v", z.Name(), KeyTooLong)
	case e.Test != nil:
		return l.fetchForTest(request.CacheMiss)
	default:
		l.explainCachedEntry()
	}
	return c.next.Fetch(r)
}

// fetchForTest sends the request with which an empty cache would be filled. It neither reads nor writes the cache's files.
func (l *cacheLookup) fetchForTest(status request.CacheStatus) (request.ResponseBody, request.Action) {
	r := l.r
	r.Cache.Key = l.keyText[:l.keyLen]
	r.Cache.Status = status
	l.prepareUpstreamRequest()
	body, action := l.c.next.Fetch(r)
	r.FetchOptions = request.FetchOptions{}
	return body, action
}

// explainCachedEntry describes what is stored for the request.
func (l *cacheLookup) explainCachedEntry() {
	l.parseRequestCacheControl()
	e := l.findEntry()
	if e == nil {
		if n := len(l.findParts().parts); n > 0 {
			l.r.Explainf("cache %q: %d byte ranges are cached, but not the whole response", l.z.Name(), n)
			return
		}
		l.r.Explainf("cache %q: miss, no cached response", l.z.Name())
		return
	}
	defer e.Release()
	fresh := time.Duration(e.Meta().FreshUntil-l.now) * time.Second
	switch l.c.checkFreshness(e.Meta(), &l.requestCacheControl, l.now) {
	case entryFresh, entryWithinMaxStale:
		l.r.Explainf("cache %q: hit, status %d, fresh for %v", l.z.Name(), e.Meta().Status, fresh)
	default:
		l.r.Explainf("cache %q: cached response (status %d) needs revalidation, fresh for %v", l.z.Name(), e.Meta().Status, fresh)
	}
}
