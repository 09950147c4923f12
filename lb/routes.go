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
		if i, found := slices.BinarySearch(s.Upstreams, name); !found {
			s.Upstreams = slices.Insert(s.Upstreams, i, name)
		}
	}
}

// addRoute records a compiled location, unless it serves monitoring. Such a location does not make its virtual server a
// route, and neither does the default location beside others.
func (c *compiler) addRoute(l *site.Location) {
	isFallback := l.Stats.Location == stats.NoLocation && len(c.locationScope.server.Locations) > 0
	if !l.IsMonitoringEndpoint && !isFallback {
		c.g.recordRoute(l.Stats)
		c.recordOrigins(l.Stats)
	}
}

// originOf returns the object from which a directive was generated, or "" in a configuration from files.
func (c *compiler) originOf(at config.Pos) string {
	if !c.g.conf.IsGenerated {
		return ""
	}
	return at.File
}

// recordOrigins records the origins of the location that is being compiled, and of its virtual server.
func (c *compiler) recordOrigins(route *stats.Series) {
	scope := &c.locationScope
	if !c.g.conf.IsGenerated || route.Location == stats.NoLocation || scope.location == nil {
		return
	}
	c.g.series.find(route.Key).Origin = c.originOf(scope.location.Pos)
	c.g.series.find(stats.Key{Kind: stats.Server, Protocol: route.Protocol, Name: route.Name}).Origin = c.originOf(scope.server.Pos)
}

// compileLocationTarget is compileProxyTarget for the location that is being compiled.
func (c *compiler) compileLocationTarget(p *config.ProxyPass) (*proxy.Target, error) {
	target, err := c.compileProxyTarget(p)
	if err == nil {
		series := cmp.Or(c.locationStatsSeries[c.locationScope.location], c.locationStatsSeries[nil])
		c.g.recordRoute(series, target.Stats.Name)
		if l := c.locationScope.location; l != nil && l.UpstreamSettings() != nil {
			c.g.recordProbeSettings(config.UpstreamKey(target.Stats.Name), l.UpstreamSettings().Bind, false)
		}
	}
	return target, err
}

// Route is what the configuration says about a virtual server or location.
type Route struct {
	Upstreams []string // those that it names without variables; sorted and read-only
	Origin    string   // the object from which it was generated, such as "Ingress shop/web", if any
}

// Route describes a virtual server or location. isRoute reports whether the active configuration has it, other than for monitoring.
func (b *Balancer) Route(key stats.Key) (route Route, isRoute bool) {
	if g := b.currentGen.Load(); g != nil {
		if s := g.series.find(key); s != nil {
			return s.Route, s.isRoute
		}
	}
	return Route{}, false
}
