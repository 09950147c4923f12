package lb

import (
	"errors"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/accesslog"
	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/loadsync"
	"github.com/weir-lb/weir/lb/oidc"
	"github.com/weir-lb/weir/lb/otel"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/quicserver"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/stream"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/variable"
)

// generation is one fully compiled, immutable configuration. Requests see only the embedded site.Generation.
type generation struct {
	*site.Generation
	*generationResources
	conf             *config.Config
	activatedAt      time.Time
	varTable         *variable.Table
	listenSpecs      []listen.AddressSpec // one per listen address
	quicSettings     map[*site.Address]quicserver.Settings
	upstreams        map[config.UpstreamKey]*upstreamState
	probeSettings    map[config.UpstreamKey]probeSettings // only those that are not zero
	targets          proxyTargets
	sessionZones     map[string]*stickyLearnZone // sticky learn zones by name
	sharedLoadZones  map[string]loadsync.Zone
	limitZones       limit.Zones
	keyvals          keyval.Zones
	streamSite       *stream.Site // nil without a stream block
	streamLimitZones limit.Zones
	stickyKeys       *sticky.KeyRing // from sticky_key files, or nil
	oidcProviders    []*oidc.Provider

	serverZones   map[string]*statuszone.Zone // status_zone in http servers, by name
	locationZones map[string]*statuszone.Zone // status_zone in locations
	streamZones   map[string]*statuszone.Zone // status_zone in stream servers

	series seriesIndex

	upstreamHealthChecks []health.UpstreamChecks // active health checks by upstream
	hostnameServers      []HostnameServer
	certificates         certificateList
}

var errNoConfig = errors.New("no configuration has been loaded yet")

// currentOrEmptyGeneration returns the active generation, or an empty one with the number 0 if no configuration is active yet.
func (b *Balancer) currentOrEmptyGeneration() *generation {
	if g := b.currentGen.Load(); g != nil {
		return g
	}
	return &generation{Generation: site.New(0, func() {}), generationResources: &generationResources{}, conf: &config.Config{}}
}

// generationResources holds what stays open until the generation's last tunnel has ended. It does not refer to the rest.
type generationResources struct {
	caches       cacheZoneSet
	accessLogs   []*accesslog.LogSet // one set each for the http and stream blocks
	errorLogs    []*errorlog.Logger  // closed with the generation
	spanExporter *otel.Exporter      // nil without otel_exporter
}

// flushAndUnbufferLogs flushes the spans and access logs, and disables the buffering of the logs.
func (g *generationResources) flushAndUnbufferLogs() {
	g.spanExporter.Flush()
	for _, l := range g.accessLogs {
		l.DisableBuffering()
	}
}

// close releases the generation's exporter, caches and logs.
func (g *generationResources) close() {
	g.spanExporter.Close()
	g.caches.close()
	for _, l := range g.accessLogs {
		_ = l.Close() // write errors have already been logged
	}
	for _, l := range g.errorLogs {
		_ = l.Close() // write errors have already been logged
	}
}

// stickyLearnZone is a sticky learn zone. It survives reloads as long as it belongs to the same upstream.
type stickyLearnZone struct {
	conf     *config.StickyLearn
	upstream config.UpstreamKey
	sessions *sticky.Table
}

// upstreamState holds an upstream and its state that survives reloads: peer counters and idle connections.
type upstreamState struct {
	conf        *config.Upstream // nil for the implicit upstream of a proxy_pass to a host
	upstream    *upstream.Upstream
	idleConns   *connpool.ConnPool
	proxyTarget *proxy.Target
	stateFile   *stateFile // nil without a state directive

	// DNS settings for servers resolved at run time; resolver may be nil.
	resolver        *config.Resolver
	resolverTimeout time.Duration

	// The following fields are prepared during compilation and applied only when this configuration is activated.
	pendingChange   *upstream.PreparedChange
	keepaliveLimits connpool.KeepaliveLimits
}

// cacheZoneSet holds a generation's cache zones by name. A zone outlives the generation as long as another generation has it
// open.
type cacheZoneSet struct {
	zones     map[string]*cacheZone
	closeOnce sync.Once
}

// cacheZone is a zone with the options to apply when the generation starts.
type cacheZone struct {
	*cache.Zone
	options store.Options
}

// find returns the named zone, or nil.
func (s *cacheZoneSet) find(name string) *cache.Zone {
	if z := s.zones[name]; z != nil {
		return z.Zone
	}
	return nil
}

// start applies the generation's settings to the zones.
func (s *cacheZoneSet) start() {
	for _, z := range s.zones {
		z.Start(z.options)
	}
}

// close releases the zones. It is idempotent.
func (s *cacheZoneSet) close() {
	s.closeOnce.Do(func() {
		for _, z := range s.zones {
			z.Close()
		}
	})
}
