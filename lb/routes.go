package lb

import (
	"cmp"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/stats"
)

// routeUpstreams holds the virtual servers and locations whose requests the statistics count, each with the sorted names
// of the upstreams that it passes them to.
type routeUpstreams map[*stats.Series][]string

// recordRoute records a route with further upstreams. A location adds both to its virtual server too.
func (g *generation) recordRoute(route *stats.Series, upstreams ...string) {
	if route.Kind == stats.Location {
		g.recordRoute(g.statsSeries[stats.Key{Kind: stats.Server, Protocol: route.Protocol, Name: route.Name}], upstreams...)
	}
	if route.Location == stats.NoLocation {
		return
	}
	list := g.routes[route]
	for _, name := range upstreams {
		if i, found := slices.BinarySearch(list, name); !found {
			list = slices.Insert(list, i, name)
		}
	}
	g.routes[route] = list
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
		upstreams, isRoute = g.routes[g.statsSeries[key]]
	}
	return upstreams, isRoute
}
