package lb

import (
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
)

// caches holds a generation's cache zones by name. A zone outlives the generation as long as another generation has it
// open.
type caches struct {
	zones     map[string]*cacheZone
	closeOnce sync.Once
}

// cacheZone is a zone with the options to apply when the generation starts.
type cacheZone struct {
	*cache.Zone
	options store.Options
}

// openCaches opens the zones of all proxy_cache_path directives.
func (c *compiler) openCaches(h *config.HTTP) error {
	c.g.caches.zones = map[string]*cacheZone{}
	if len(h.CachePaths) == 0 {
		return nil
	}
	log, err := c.errorLog(h.ErrorLogs)
	if err != nil {
		return err
	}
	for _, p := range h.CachePaths {
		o := store.Options{
			Name: p.Zone, Path: p.Path, Levels: p.Levels, KeysSize: p.Size, Inactive: p.Inactive, MaxSize: p.MaxSize,
			MinFree: p.MinFree, Manager: store.BatchLimits(p.Manager), Loader: store.BatchLimits(p.Loader), Purger: store.BatchLimits(p.Purger), Log: log,
		}
		if p.UseTempPath {
			o.TempPath = h.ProxySettings.TempPath.Path
		}
		z, err := c.b.caches.Open(o)
		if err != nil {
			return p.Pos.Errorf("%v", err)
		}
		for name, other := range c.g.caches.zones {
			if other.Zone == z { // via a symlink; config has already compared the paths
				z.Close()
				return p.Pos.Errorf("%q leads to the directory of cache %q", p.Path, name)
			}
		}
		c.g.caches.zones[p.Zone] = &cacheZone{z, o}
	}
	return nil
}

// find returns the named zone, or nil.
func (s *caches) find(name string) *cache.Zone {
	if z := s.zones[name]; z != nil {
		return z.Zone
	}
	return nil
}

// start applies the generation's settings to the zones.
func (s *caches) start() {
	for _, z := range s.zones {
		z.Start(z.options)
	}
}

// close releases the zones. It is idempotent.
func (s *caches) close() {
	s.closeOnce.Do(func() {
		for _, z := range s.zones {
			z.Close()
		}
	})
}

// wrapWithCache puts a location's cache, if any, in front of its upstream.
func (c *compiler) wrapWithCache(l *site.Location, upstream *proxy.Fetcher) (request.Fetcher, error) {
	conf := &l.Conf.UpstreamSettings().Cache
	switch {
	case !conf.Zone.IsZero(), !conf.Store.On && cache.UsesSlices(l.Conf.UpstreamSettings()):
		return cache.New(cache.Options{
			Location: l.Conf, Table: c.g.table, Zone: c.g.caches.find, Next: upstream, SetProxyHost: upstream.SetProxyHost,
		})
	case conf.Store.On:
		return cache.NewFileStore(cache.FileStoreOptions{
			Location: l.Conf, Table: c.g.table, Prefix: c.g.conf.Prefix, Next: upstream,
		})
	case conf.ForceRanges:
		return cache.NewRangeFetcher(l.Conf, upstream), nil
	}
	return upstream, nil
}
