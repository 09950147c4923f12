package cache

import (
	"fmt"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Options configure a location's cache.
type Options struct {
	Location *config.Location
	Table    *variable.Table
	// Zone returns the zone with the given name, or nil.
	Zone func(name string) *Zone
	Next request.Fetcher
	// SetProxyHost sets a request's $proxy_host and $proxy_port, which distinguish upstreams in cache keys. It is nil
	// if the keys do not need them.
	SetProxyHost func(*request.Request)
}

// Cache serves the requests of one location from stored responses and passes misses to another Fetcher. It is immutable
// and safe for concurrent use.
type Cache struct {
	settings
	policy
	next         request.Fetcher
	setProxyHost func(*request.Request) // Options.SetProxyHost
	findZone     func(name string) *Zone
	staticZone   *Zone // set if the zone name has no variables

	bodyBuffering request.BufferOptions
}

// settings are the proxy_cache* directives of a location.
type settings struct {
	*config.CacheSettings
	zoneName, key                    *variable.Template
	bypass, noStore, purge           []*variable.Template
	ifModifiedSince                  config.ModifiedSince
	maxRanges                        int
	buffering                        bool
	slicing                          bool
	slicesUncached                   bool // slice applies even without a zone
	backgroundOnStaleWhileRevalidate bool // stale-while-revalidate updates in the background
	keyIncludesSlice                 bool
	keyIsURL                         bool   // the key has no variable that could identify a client
	rangeOverride                    string // value of "proxy_set_header Range"; empty if unset or cleared
}

// New compiles the cache of a location whose proxy_cache is on, or that UsesSlices.
func New(o Options) (*Cache, error) {
	ps := o.Location.ProxySettings
	conf := &ps.Cache
	c := &Cache{next: o.Next, setProxyHost: o.SetProxyHost, findZone: o.Zone, bodyBuffering: request.NewBufferOptions(o.Location.Settings)}
	c.settings = settings{
		CacheSettings: conf, ifModifiedSince: o.Location.IfModifiedSince, maxRanges: o.Location.MaxRanges, buffering: ps.Buffering,
		slicing: conf.Slice > 0, slicesUncached: UsesSlices(ps), backgroundOnStaleWhileRevalidate: conf.RFC,
	}
	c.keyIncludesSlice = strings.Contains(conf.Key.Value, "$slice_range")
	c.keyIsURL = !strings.Contains(urlVariables.ReplaceAllString(conf.Key.Value, ""), "$")
	c.policy = policy{rfc: conf.RFC, valid: conf.Valid, maxHeuristic: int64(conf.Heuristic / time.Second)}
	for _, h := range ps.SetHeaders {
		if request.LookupHeaderID([]byte(h.Name)) == request.HeaderRange {
			c.rangeOverride, c.keyIncludesRange = h.Value.Value, strings.Contains(conf.Key.Value, "$http_range")
		}
	}
	for _, name := range ps.IgnoreHeaders {
		c.ignoredHeaders |= 1 << request.LookupHeaderID([]byte(name))
	}
	if err := c.compileVariables(o.Table, conf); err != nil {
		return nil, err
	}
	if name, ok := c.zoneName.Static(); ok && !conf.Zone.IsZero() {
		if c.staticZone = o.Zone(string(name)); c.staticZone == nil {
			return nil, fmt.Errorf("cache %q is not there", name)
		}
	}
	return c, nil
}

// compileVariables compiles the settings that may contain variables.
func (c *Cache) compileVariables(table *variable.Table, conf *config.CacheSettings) (err error) {
	for _, t := range []struct {
		from config.Text
		to   **variable.Template
	}{{conf.Zone, &c.zoneName}, {conf.Key, &c.key}} {
		if *t.to, err = variable.CompileConfig(table, t.from); err != nil {
			return err
		}
	}
	for _, t := range []struct {
		from []config.Text
		to   *[]*variable.Template
	}{{conf.Bypass, &c.bypass}, {conf.NoStore, &c.noStore}, {conf.Purge, &c.purge}} {
		for _, text := range t.from {
			x, err := variable.CompileConfig(table, text)
			if err != nil {
				return err
			}
			*t.to = append(*t.to, x)
		}
	}
	return nil
}

// anyTrue reports whether any condition in list is true for r.
func anyTrue(list []*variable.Template, r *request.Request) bool {
	for _, t := range list {
		if variable.IsTrue(t.Value(r)) {
			return true
		}
	}
	return false
}

// resolveZone returns the zone for a request, or nil if caching is off for it. ok is false if a variable names an
// unknown zone.
func (c *Cache) resolveZone(r *request.Request) (z *Zone, ok bool) {
	if c.staticZone != nil {
		return c.staticZone, true
	}
	name := c.zoneName.Value(r)
	if len(name) == 0 || string(name) == "off" {
		return nil, true
	}
	if z = c.findZone(string(name)); z == nil {
		r.LogError(errorlog.Error, `cache "`+string(name)+`" not found`)
	}
	return z, z != nil
}

// cachesMethod reports whether requests with this method are served from the cache.
func (c *Cache) cachesMethod(v request.MethodID) bool {
	switch v {
	case request.MethodGet, request.MethodHead:
		return true
	case request.MethodPost:
		return c.Methods&config.CachePost != 0
	}
	return false
}

// lookup holds the cache's state for one request.
type lookup struct {
	c              *Cache
	r              *request.Request
	z              *Zone
	keyText        []byte
	mainKey        store.Key // hash of keyText
	key            store.Key // mainKey, or the key of the request's variant
	now            int64     // Unix seconds
	requestControl cacheControl
	entry          *store.Entry   // the stale entry; held until releaseStored
	parts          partSet        // parts stored instead of a full entry; also held
	inflight       *inflightFetch // the fetch whose lock this request holds, or nil
	lockKey        store.Key      // key of inflight
	pending        *store.Pending // the registered upstream request, or nil
	status         request.CacheStatus

	upstreamSentRange bool      // a 206 from the upstream is served as a full response
	background        bool      // no client is waiting for the response
	omitHeaders       [2][]byte // lists of header names not to store
	lockWaitStart     time.Time // time of the first lock attempt, or zero
}

// releaseStored releases the stale entry and the parts.
func (l *lookup) releaseStored() {
	l.parts.release()
	if l.entry != nil {
		l.entry.Release()
		l.entry = nil
	}
}

// findEntry returns the stored entry for the request's key and variant, or nil.
func (l *lookup) findEntry() *store.Entry {
	l.key = l.mainKey
	e := l.z.Get(l.mainKey, l.keyText, l.now)
	if e == nil || len(e.Meta().Vary) == 0 || !l.c.honors(request.HeaderVary) {
		return e
	}
	d := variantDigest(l.r, e.Meta().Vary)
	if d == e.Meta().Variant {
		return e
	}
	e.Release()
	l.key = l.mainKey.Variant(d)
	if e = l.z.Get(l.key, l.keyText, l.now); e != nil && e.Meta().Variant != d {
		e.Release()
		return nil
	}
	return e
}
