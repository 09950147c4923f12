package cache

import (
	"time"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// explain describes what the cache would do with a dry-run request, then passes the request to the next Fetcher.
func (c *Cache) explain(r *request.Request, z *Zone) (request.ResponseBody, request.Action) {
	l := lookup{c: c, r: r, z: z, now: r.Start.Unix(), keyText: c.cacheKey(r)}
	r.Explainf("cache %q: key %q", z.Name(), l.keyText)
	switch {
	case anyTrue(c.purge, r):
		r.Explainf("cache %q: proxy_cache_purge removes what is stored", z.Name())
	case !c.cachesMethod(r.MethodID):
		r.Explainf("cache %q: the method is not one of proxy_cache_methods", z.Name())
	case anyTrue(c.bypass, r):
		r.Explainf("cache %q: proxy_cache_bypass says not to look", z.Name())
	case len(l.keyText) > store.MaxKeyLen:
		r.Explainf("cache %q: %v", z.Name(), KeyTooLong)
	default:
		l.explainStored()
	}
	return c.next.Fetch(r)
}

// explainStored describes what is stored for the request.
func (l *lookup) explainStored() {
	l.mainKey = store.KeyOf(l.keyText)
	l.parseRequestControl()
	e := l.findEntry()
	if e == nil {
		if n := len(l.z.Parts(l.mainKey)); n > 0 {
			l.r.Explainf("cache %q: %d parts of the reply are stored, not all of it", l.z.Name(), n)
			return
		}
		l.r.Explainf("cache %q: nothing is stored", l.z.Name())
		return
	}
	defer e.Release()
	fresh := time.Duration(e.Meta().FreshUntil-l.now) * time.Second
	switch l.c.checkFreshness(e.Meta(), &l.requestControl, l.now) {
	case useFresh, useMaxStale:
		l.r.Explainf("cache %q: a reply of status %d is stored and answers, fresh for %v", l.z.Name(), e.Meta().Status, fresh)
	default:
		l.r.Explainf("cache %q: a reply of status %d is stored, but not used without asking, fresh for %v", l.z.Name(), e.Meta().Status, fresh)
	}
}
