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

// UpstreamStatus is an upstream at one moment.
type UpstreamStatus struct {
	Config  *config.Upstream                     // read only
	Servers []upstream.Server                    // lines and what was added, without orders
	Orders  map[upstream.ServerID]upstream.Order // admin states; read only
	Pool    upstream.PoolStatus
	Queued  int // requests that wait for a server
	Idle    int // connections to the servers that no request uses
}

// Upstreams returns the upstreams of the configuration in force, sorted by name;
// with a key only that one, if there is one. It holds up requests to each of
// them for a moment.
func (b *Balancer) Upstreams(key config.UpstreamKey) []UpstreamStatus {
	g := b.current.Load()
	if g == nil {
		return nil
	}
	var list []UpstreamStatus
	for _, u := range g.conf.Upstreams() {
		if key == "" || u.Key() == key {
			r := g.upstreams[u.Key()].upstream
			list = append(list, UpstreamStatus{Config: u, Servers: r.Servers(), Orders: r.Orders(), Pool: r.Pool().Status(wire.Now()), Queued: r.Pool().Queued(), Idle: g.upstreams[u.Key()].idle.Idle()})
		}
	}
	slices.SortFunc(list, func(a, b UpstreamStatus) int { return cmp.Compare(a.Config.Key(), b.Config.Key()) })
	return list
}

// Lines returns one of the upstreams without what its servers do, which takes long of thousands; false: there is none.
func (b *Balancer) Lines(key config.UpstreamKey) (UpstreamStatus, bool) {
	if g := b.current.Load(); g != nil {
		for _, u := range g.conf.Upstreams() {
			if u.Key() == key {
				return UpstreamStatus{Config: u, Servers: g.upstreams[key].upstream.Servers(), Orders: g.upstreams[key].upstream.Orders()}, true
			}
		}
	}
	return UpstreamStatus{}, false
}

// Shut returns the servers of an upstream that take no requests of everyone.
func (b *Balancer) Shut(key config.UpstreamKey) []upstream.ShutPeer {
	if g := b.current.Load(); g != nil && g.upstreams[key] != nil {
		return g.upstreams[key].upstream.Pool().Shut(wire.Now(), math.MaxInt)
	}
	return nil
}

// Totals returns what the servers of each upstream have done together.
func (b *Balancer) Totals() map[config.UpstreamKey]upstream.Totals {
	out := map[config.UpstreamKey]upstream.Totals{}
	if g := b.current.Load(); g != nil {
		for key, u := range g.upstreams {
			out[key] = u.upstream.Pool().Totals()
		}
	}
	return out
}

// ResetStatistics sets the counters of an upstream back.
func (b *Balancer) ResetStatistics(key config.UpstreamKey) {
	if u := b.current.Load().upstreams[key]; u != nil {
		u.upstream.Pool().ResetStatistics()
	}
}

// UpstreamConfigs returns what the configuration in force says of its upstreams:
// read only.
func (b *Balancer) UpstreamConfigs() []*config.Upstream {
	g := b.current.Load()
	if g == nil {
		return nil
	}
	return g.conf.Upstreams()
}

// Streams tells whether the configuration in force has a stream block.
func (b *Balancer) Streams() bool {
	g := b.current.Load()
	return g != nil && g.conf.Stream != nil
}

// Activity is what the whole process has done since its start, or since ResetActivity for TLS.
type Activity struct {
	Accepted, Requests         int64 // connections, and requests of them
	Active, Busy, Idle         int64 // connections, requests in work, connections without one
	Watching                   int64 // requests about weir itself, which are among Requests
	Generation                 uint64
	Loaded                     time.Time // when the configuration came into force
	TLS                        *statuszone.TLS
	ServerZones, LocationZones map[string]*statuszone.Zone // read only
	Caches                     map[string]*cache.Zone
	Limits                     limit.Zones                 // read only
	StreamZones                map[string]*statuszone.Zone // of sessions
	StreamLimits               limit.Zones
}

// Activity tells of the configuration in force; there must be one.
func (b *Balancer) Activity() Activity {
	g := b.current.Load()
	a := Activity{
		Generation: g.Number, Loaded: g.loaded, TLS: &b.front.TLS, ServerZones: g.serverZones, LocationZones: g.locationZones,
		Caches: map[string]*cache.Zone{}, Limits: g.limits, StreamZones: g.streamZones, StreamLimits: g.streamLimits,
	}
	a.Accepted, a.Requests = b.front.Totals()
	a.Watching = b.watching.Load()
	a.Active, _, a.Busy, a.Idle = b.front.Counts()
	for name, z := range g.caches.zones {
		a.Caches[name] = z.Zone
	}
	return a
}
