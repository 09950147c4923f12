package lb

import (
	"cmp"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/stats"
)

// recordRoute records that a virtual server or location is a route, with further upstreams that it passes requests to. A
// location adds both to its virtual server too.
func (g *generation) recordRoute(route *stats.Series, upstreams ...string) {
	if route.Kind == stats.Location {
		g.series.find(stats.Key{Kind: stats.Server, Protocol: route.Protocol, Name: route.Name}).addUpstreams(upstreams)
	}
	if route.Location != stats.NoLocation {
		g.series.find(route.Key).addUpstreams(upstreams)
	}
}

func (s *indexedSeries) addUpstreams(names []string) {
	s.isRoute = true
	for _, name := range names {
		if i, found := slices.BinarySearch(s.upstreams, name); !found {
			s.upstreams = slices.Insert(s.upstreams, i, name)
		}
	}
}

// addRoute records a compiled location, unless it serves monitoring. Such a location does not make its virtual server a
// route, and neither does the default location beside others.
func (c *compiler) addRoute(l *site.Location) {
	isFallback := l.Stats.Location == stats.NoLocation && len(c.locationScope.server.Locations) > 0
	if !l.IsMonitoringEndpoint && !isFallback {
		c.g.recordRoute(l.Stats)
	}
}

// compileLocationTarget is compileProxyTarget for the location that is being compiled.
func (c *compiler) compileLocationTarget(p *config.ProxyPass) (*proxy.Target, error) {
	target, err := c.compileProxyTarget(p)
	if err == nil {
		series := cmp.Or(c.locationStatsSeries[c.locationScope.location], c.locationStatsSeries[nil])
		c.g.recordRoute(series, target.Stats.Name)
	}
	return target, err
}

// RouteUpstreams returns the upstreams that a virtual server or location names without variables. isRoute reports whether
// the active configuration has it, other than for monitoring. The result is read-only.
func (b *Balancer) RouteUpstreams(key stats.Key) (upstreams []string, isRoute bool) {
	if g := b.currentGen.Load(); g != nil {
		if s := g.series.find(key); s != nil {
			return s.upstreams, s.isRoute
		}
	}
	return nil, false
}
