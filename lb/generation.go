package lb

import (
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/accesslog"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/stream"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/variable"
)

// generation is one fully compiled, immutable configuration. Requests see only the embedded site.Generation.
type generation struct {
	*site.Generation
	conf                 *config.Config
	loaded               time.Time // when it became active
	table                *variable.Table
	specs                []listen.Spec                         // one per listen address
	upstreams            map[config.UpstreamKey]*upstreamState // upstreams in use
	upstreamsByLowerName map[string]*upstreamState             // for case-insensitive lookup
	sessions             map[string]*sessionZone               // sticky learn zones by name
	limits               limit.Zones
	keyvals              keyval.Zones
	streams              *stream.Site // nil without a stream block
	streamLimits         limit.Zones
	keys                 *upstream.KeyRing // from sticky_key files, or nil

	serverZones   map[string]*statuszone.Zone // status_zone in http servers, by name
	locationZones map[string]*statuszone.Zone // status_zone in locations
	streamZones   map[string]*statuszone.Zone // status_zone in stream servers

	healthPlans  []health.Plan // active health checks by upstream
	certificates certificates
	caches       caches
	logs         []*accesslog.Set   // for http and stream
	errorLogs    []*errorlog.Logger // closed with the generation
}

// upstream returns the http upstream with the name used in proxy_pass, or nil.
func (g *generation) upstream(name string) *upstreamState {
	return g.upstreams[config.KeyOf(config.InHTTP, name)]
}

// writeThrough flushes the access logs and disables their buffering.
func (g *generation) writeThrough() {
	for _, l := range g.logs {
		l.WriteThrough()
	}
}

// close releases the generation's caches and logs.
func (g *generation) close() {
	g.caches.close()
	for _, l := range g.logs {
		_ = l.Close() // write errors have already been logged
	}
	for _, l := range g.errorLogs {
		_ = l.Close() // likewise
	}
}
