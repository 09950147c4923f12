package lb

import (
	"cmp"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
)

// openCaches opens the zones of proxy_cache_path and its equivalents.
func (c *compiler) openCaches(h *config.HTTP) error {
	c.g.caches.zones = map[string]*cacheZone{}
	if len(h.CachePaths) == 0 {
		return nil
	}
	c.loginFinder = cache.NewLoginFinder(h)
	log, err := c.errorLog(h.ErrorLogs)
	if err != nil {
		return err
	}
	for _, p := range h.CachePaths {
		o := store.Options{
			Name:            p.Zone,
			Path:            p.Path,
			DirLevels:       p.Levels,
			KeysZoneSize:    p.Size,
			InactiveTimeout: p.Inactive,
			MaxSize:         p.MaxSize,
			MinFree:         p.MinFree,
			ManagerLimits:   store.BatchLimits(p.Manager),
			LoaderLimits:    store.BatchLimits(p.Loader),
			PurgerLimits:    store.BatchLimits(p.Purger),
			Log:             log,
			Tasks:           c.b.options.Tasks,
		}
		if p.UseTempPath {
			o.TempPath = cmp.Or(p.TempPath, h.ProxySettings.TempPath.Path)
		}
		z, err := c.b.caches.Open(o)
		if err != nil {
			return p.Pos.Errorf("%v", err)
		}
		for name, other := range c.g.caches.zones {
			if other.Zone == z { // two zones share a directory through a symlink; package config rejects only identical paths
				z.Close()
				return p.Pos.Errorf("%q resolves to the same directory as cache %q", p.Path, name)
			}
		}
		c.g.caches.zones[p.Zone] = &cacheZone{z, o}
	}
	return nil
}

// wrapWithCache puts a location's cache, if any, in front of its upstream.
func (c *compiler) wrapWithCache(l *site.Location, upstream *proxy.Fetcher) (request.Fetcher, error) {
	conf := &l.Conf.UpstreamSettings().Cache
	switch {
	case !conf.Zone.IsZero(), !conf.Store.On && cache.UsesSlices(l.Conf.UpstreamSettings()):
		return cache.New(c.cacheOptions(l, upstream))
	case conf.Store.On:
		return cache.NewFileStore(cache.FileStoreOptions{
			Location: l.Conf, Variables: c.g.varTable, BaseDir: c.g.conf.Prefix, NextFetcher: upstream,
		})
	case conf.ForceRanges:
		return cache.NewRangeFetcher(l.Conf, upstream), nil
	}
	return upstream, nil
}

// cacheOptions returns the options for the cache of l. upstream is nil in a purge location.
func (c *compiler) cacheOptions(l *site.Location, upstream *proxy.Fetcher) cache.Options {
	o := cache.Options{Location: l.Conf, Server: c.locationScope.server, Logins: c.loginFinder, Variables: c.g.varTable, FindZone: c.g.caches.find}
	if upstream != nil {
		o.NextFetcher = upstream
		o.SetProxyHost = upstream.SetProxyHost
		o.KeySuffix = upstream.CacheKeySuffix
	}
	return o
}

// addPurgeHandler adds the handler for a purge location or purge method to l. upstream is nil for the former.
func (c *compiler) addPurgeHandler(l *site.Location, upstream *proxy.Fetcher) error {
	h, err := cache.NewPurgeHandler(c.cacheOptions(l, upstream))
	if err != nil {
		return err
	}
	l.Handlers = append(l.Handlers, h)
	return nil
}
