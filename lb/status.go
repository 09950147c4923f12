package lb

import (
	"maps"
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
	Config         *config.Upstream                          // the upstream block; must not be modified
	Servers        []upstream.Server                         // servers from the configuration and those added at run time, before AdminStates are applied
	AdminStates    map[upstream.ServerID]upstream.AdminState // states that an operator has set at run time, such as drain; must not be modified
	Pool           upstream.PoolStatus
	QueuedRequests int // requests waiting for a server
	IdleConns      int // idle keepalive connections
}

// Upstreams returns the status of the active upstreams sorted by name, or only of the given one if key is not empty. It
// briefly blocks requests to each upstream.
func (b *Balancer) Upstreams(key config.UpstreamKey) []UpstreamStatus {
	if g := b.currentGen.Load(); g != nil && key == "" {
		return g.upstreamStatuses(func(*upstreamState) bool { return true })
	}
	if status, found := b.PartialUpstream(key, anyPeer); found {
		return []UpstreamStatus{status}
	}
	return nil
}

// PartialUpstream returns the status of an upstream with only the selected peers. It blocks requests only while it reads those.
// It calls isSelected once for each peer, in the order of the result.
func (b *Balancer) PartialUpstream(key config.UpstreamKey, isSelected func(*upstream.Peer) bool) (status UpstreamStatus, found bool) {
	g := b.currentGen.Load()
	if g == nil {
		return status, false
	}
	u := g.upstreams[key]
	if u == nil || u.conf == nil {
		return status, false
	}
	return u.status(isSelected), true
}

func anyPeer(*upstream.Peer) bool { return true }

// UsedUpstreams is like Upstreams, for those that have had a request.
func (b *Balancer) UsedUpstreams() []UpstreamStatus {
	if g := b.currentGen.Load(); g != nil {
		return g.upstreamStatuses(func(u *upstreamState) bool { return u.upstream.Pool().WasUsed() })
	}
	return nil
}

// upstreamStatuses returns the status of the selected upstream blocks, sorted by name.
func (g *generation) upstreamStatuses(isSelected func(*upstreamState) bool) (list []UpstreamStatus) {
	for _, key := range slices.Sorted(maps.Keys(g.upstreams)) {
		if u := g.upstreams[key]; u.conf != nil && isSelected(u) {
			list = append(list, u.status(anyPeer))
		}
	}
	return list
}

func (u *upstreamState) status(isSelected func(*upstream.Peer) bool) UpstreamStatus {
	pool := u.upstream.Pool()
	peers := slices.DeleteFunc(pool.Peers(), func(p *upstream.Peer) bool { return !isSelected(p) })
	return UpstreamStatus{
		Config:         u.conf,
		Servers:        u.upstream.Servers(),
		AdminStates:    u.upstream.AdminStates(),
		Pool:           pool.PartialStatus(wire.Now(), peers),
		QueuedRequests: pool.QueueLen(),
		IdleConns:      u.idleConns.NumIdle(),
	}
}

// DegradedUpstreams returns the sorted keys of the upstream blocks that may have an unavailable peer, an unresolved server or an
// exhausted retry budget. The other upstreams cost it nothing.
func (b *Balancer) DegradedUpstreams() (keys []config.UpstreamKey) {
	g := b.currentGen.Load()
	if g == nil {
		return nil
	}
	for _, u := range b.upstreamTable.DegradedUpstreams() {
		keys = append(keys, u.Key())
	}
	for _, budget := range b.retryBudgetsInUse.Items() {
		if budget.IsExhausted() {
			keys = append(keys, budget.Upstream)
		}
	}
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key config.UpstreamKey) bool {
		return g.upstreams[key] == nil || g.upstreams[key].conf == nil
	})
}

// UnresolvedServers returns the server lines of an upstream that have no address, if the upstream can look any up.
func (b *Balancer) UnresolvedServers(key config.UpstreamKey) []upstream.Server {
	g := b.currentGen.Load()
	if g == nil || g.upstreams[key] == nil {
		return nil
	}
	u := g.upstreams[key]
	if len(u.buildDNSQueries(g.conf, key, u.upstream.DNSQueries())) == 0 {
		return nil
	}
	return u.upstream.UnresolvedServers()
}

// UpstreamServers returns an upstream's servers without their statistics, which are slow to collect for thousands of
// servers. It reports whether the upstream exists.
func (b *Balancer) UpstreamServers(key config.UpstreamKey) (UpstreamStatus, bool) {
	if g := b.currentGen.Load(); g != nil {
		if u := g.upstreams[key]; u != nil && u.conf != nil {
			return UpstreamStatus{Config: u.conf, Servers: u.upstream.Servers(), AdminStates: u.upstream.AdminStates()}, true
		}
	}
	return UpstreamStatus{}, false
}

// UnavailablePeers returns the peers of an upstream that are excluded from normal load balancing.
func (b *Balancer) UnavailablePeers(key config.UpstreamKey) []upstream.UnavailablePeer {
	if g := b.currentGen.Load(); g != nil && g.upstreams[key] != nil {
		return g.upstreams[key].upstream.Pool().UnavailablePeers(wire.Now(), math.MaxInt)
	}
	return nil
}

// MaxListedWithoutTraffic is the largest number of virtual servers, upstreams or zones whose counters are listed before their first request.
const MaxListedWithoutTraffic = 500

// UpstreamTotals returns the counters of each upstream, summed over its servers; see MaxListedWithoutTraffic.
func (b *Balancer) UpstreamTotals() map[config.UpstreamKey]upstream.PoolTotals {
	out := map[config.UpstreamKey]upstream.PoolTotals{}
	if g := b.currentGen.Load(); g != nil {
		for key, u := range g.upstreams {
			if pool := u.upstream.Pool(); pool.WasUsed() || len(g.upstreams) <= MaxListedWithoutTraffic {
				out[key] = pool.Totals()
			}
		}
	}
	return out
}

// ResetStatistics resets an upstream's counters.
func (b *Balancer) ResetStatistics(key config.UpstreamKey) {
	if u := b.currentOrEmptyGeneration().upstreams[key]; u != nil {
		u.upstream.Pool().ResetStatistics()
	}
}

// UpstreamConfigs returns the upstream blocks of the active configuration. They are read-only.
func (b *Balancer) UpstreamConfigs() []*config.Upstream {
	if g := b.currentGen.Load(); g != nil {
		return g.conf.Upstreams()
	}
	return nil
}

// HasStreamBlock reports whether the active configuration has a stream block.
func (b *Balancer) HasStreamBlock() bool {
	g := b.currentGen.Load()
	return g != nil && g.conf.Stream != nil
}

// ProcessStats holds process-wide statistics since startup, or for TLS since its last reset.
type ProcessStats struct {
	AcceptedConns, Requests                int64 // total connections and requests
	OpenConns, RequestsInFlight, IdleConns int64 // open connections, requests in flight, idle connections
	AdminRequests                          int64 // requests to api, metrics and dashboard locations; included in Requests
	Generation                             uint64
	ConfigLoadedAt                         time.Time // when the configuration became active
	TLS                                    *statuszone.TLSCounters
	ServerZones, LocationZones             map[string]*statuszone.Zone // status_zone counters of HTTP servers and locations, by name; must not be modified
	Caches                                 map[string]*cache.Zone
	Limits                                 limit.Zones                 // the limit_req and limit_conn zones; must not be modified
	StreamZones                            map[string]*statuszone.Zone // status_zone counters of stream servers, by name
	StreamLimits                           limit.Zones
}

// ProcessStats returns the current statistics. Its Generation is 0 until a configuration is active.
func (b *Balancer) ProcessStats() ProcessStats {
	g := b.currentOrEmptyGeneration()
	a := ProcessStats{
		Generation: g.Number, ConfigLoadedAt: g.activatedAt, TLS: &b.httpServer.TLS, ServerZones: g.serverZones, LocationZones: g.locationZones,
		Caches: map[string]*cache.Zone{}, Limits: g.limitZones, StreamZones: g.streamZones, StreamLimits: g.streamLimitZones,
	}
	a.AcceptedConns, a.Requests = b.httpServer.TotalConnsAndRequests()
	a.AdminRequests = b.adminRequests.Load()
	a.OpenConns, _, a.RequestsInFlight, a.IdleConns = b.httpServer.ConnCounts()
	for name, z := range g.caches.zones {
		a.Caches[name] = z.Zone
	}
	return a
}

// PeersOf returns the current addresses of an upstream, or nil if there is no such upstream.
func (b *Balancer) PeersOf(key config.UpstreamKey) []*upstream.Peer {
	if u := b.upstreamTable.Find(key); u != nil && u.Pool() != nil {
		return u.Pool().Peers()
	}
	return nil
}

// Config returns the active configuration, which is read-only, or nil before the first one.
func (b *Balancer) Config() *config.Config {
	if g := b.currentGen.Load(); g != nil {
		return g.conf
	}
	return nil
}
