package lb

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// UpstreamStatus is a snapshot of an upstream.
type UpstreamStatus struct {
	Config      *config.Upstream                          // read-only
	Servers     []upstream.Server                         // configured and added servers, without admin states
	AdminStates map[upstream.ServerID]upstream.AdminState // read-only
	Pool        upstream.PoolStatus
	Queued      int // requests waiting for a server
	Idle        int // idle keepalive connections
}

// Upstreams returns the status of the active upstreams sorted by name, or only of the given one if key is not empty. It
// briefly blocks requests to each upstream.
func (b *Balancer) Upstreams(key config.UpstreamKey) []UpstreamStatus {
	g := b.current.Load()
	if g == nil {
		return nil
	}
	var list []UpstreamStatus
	for _, u := range g.conf.Upstreams() {
		if key == "" || u.Key() == key {
			r := g.upstreams[u.Key()].upstream
			list = append(list, UpstreamStatus{Config: u, Servers: r.Servers(), AdminStates: r.Orders(), Pool: r.Pool().Status(wire.Now()), Queued: r.Pool().QueueLen(), Idle: g.upstreams[u.Key()].idle.NumIdle()})
		}
	}
	slices.SortFunc(list, func(a, b UpstreamStatus) int { return cmp.Compare(a.Config.Key(), b.Config.Key()) })
	return list
}

// UpstreamServers returns an upstream's servers without their statistics, which are slow to collect for thousands of
// servers. It reports whether the upstream exists.
func (b *Balancer) UpstreamServers(key config.UpstreamKey) (UpstreamStatus, bool) {
	if g := b.current.Load(); g != nil {
		for _, u := range g.conf.Upstreams() {
			if u.Key() == key {
				return UpstreamStatus{Config: u, Servers: g.upstreams[key].upstream.Servers(), AdminStates: g.upstreams[key].upstream.Orders()}, true
			}
		}
	}
	return UpstreamStatus{}, false
}

// UnavailablePeers returns the peers of an upstream that are excluded from normal load balancing.
func (b *Balancer) UnavailablePeers(key config.UpstreamKey) []upstream.UnavailablePeer {
	if g := b.current.Load(); g != nil && g.upstreams[key] != nil {
		return g.upstreams[key].upstream.Pool().UnavailablePeers(wire.Now(), math.MaxInt)
	}
	return nil
}

// Totals returns each upstream's counters, summed over its servers.
func (b *Balancer) Totals() map[config.UpstreamKey]upstream.Totals {
	out := map[config.UpstreamKey]upstream.Totals{}
	if g := b.current.Load(); g != nil {
		for key, u := range g.upstreams {
			out[key] = u.upstream.Pool().Totals()
		}
	}
	return out
}

// ResetStatistics resets an upstream's counters.
func (b *Balancer) ResetStatistics(key config.UpstreamKey) {
	if u := b.current.Load().upstreams[key]; u != nil {
		u.upstream.Pool().ResetStatistics()
	}
}

// UpstreamConfigs returns the upstream blocks of the active configuration. They are read-only.
func (b *Balancer) UpstreamConfigs() []*config.Upstream {
	g := b.current.Load()
	if g == nil {
		return nil
	}
	return g.conf.Upstreams()
}

// HasStream reports whether the active configuration has a stream block.
func (b *Balancer) HasStream() bool {
	g := b.current.Load()
	return g != nil && g.conf.Stream != nil
}

// Activity holds process-wide statistics since startup, or for TLS since its last reset.
type Activity struct {
	Accepted, Requests         int64 // total connections and requests
	Active, Busy, Idle         int64 // open connections, requests in flight, idle connections
	AdminRequests              int64 // api, metrics and dashboard; included in Requests
	Generation                 uint64
	Loaded                     time.Time // when the configuration became active
	TLS                        *statuszone.TLS
	ServerZones, LocationZones map[string]*statuszone.Zone // read-only
	Caches                     map[string]*cache.Zone
	Limits                     limit.Zones                 // read-only
	StreamZones                map[string]*statuszone.Zone // status zones of stream servers
	StreamLimits               limit.Zones
}

// Activity returns the current statistics. A configuration must be active.
func (b *Balancer) Activity() Activity {
	g := b.current.Load()
	a := Activity{
		Generation: g.Number, Loaded: g.loaded, TLS: &b.front.TLS, ServerZones: g.serverZones, LocationZones: g.locationZones,
		Caches: map[string]*cache.Zone{}, Limits: g.limits, StreamZones: g.streamZones, StreamLimits: g.streamLimits,
	}
	a.Accepted, a.Requests = b.front.Totals()
	a.AdminRequests = b.adminRequests.Load()
	a.Active, _, a.Busy, a.Idle = b.front.ConnCounts()
	for name, z := range g.caches.zones {
		a.Caches[name] = z.Zone
	}
	return a
}
