package lb

import (
	"errors"
	"math"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/static"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/upstream"
)

// compile builds the runtime form of a configuration (a generation), without activating it.
func (b *Balancer) compile(conf *config.Config) (*compiler, error) {
	c := &compiler{
		b: b, seenErrs: map[string]bool{}, loggers: map[string]*errorlog.Logger{}, ticketKeysByFiles: map[string]*tlsconfig.TicketKeys{},
		warnedPositions: map[config.Pos]bool{}, resolversWithResolvedServers: map[*config.Resolver]*config.Resolver{}, lacksIPv6: sync.OnceValue(lacksIPv6),
		certFiles: tlsconfig.FileLoader{ReadFile: b.fileReader(conf), FileVersion: b.options.CertFileVersion, ManagedCerts: b.managedCerts,
			RSALimiter: b.rsaSigningCPUSlots, Warn: func(text string) { b.options.Log.Log(errorlog.Warn, 0, text) }},
	}
	c.compiledSettings = map[*config.Settings]*site.Settings{}
	c.fileHandlers = map[fileHandlerKey]*static.FileHandler{}
	numUpstreams := len(conf.Upstreams())
	c.secretReplacer = newSecretReplacer(conf)
	c.g = &generation{
		conf:                conf,
		varTable:            newVariableTable(conf),
		upstreams:           make(map[config.UpstreamKey]*upstreamState, numUpstreams),
		targets:             make(proxyTargets, numUpstreams),
		generationResources: &generationResources{},
		sessionZones:        map[string]*stickyLearnZone{},
		serverZones:         map[string]*statuszone.Zone{},
		locationZones:       map[string]*statuszone.Zone{},
		streamZones:         map[string]*statuszone.Zone{},
		keyvals:             keyval.Zones{},
	}
	c.g.Generation = site.New(b.lastGenerationID.Add(1), c.g.generationResources.close)
	if g := b.currentGen.Load(); g != nil {
		c.g.series.groups = make(map[seriesGroupKey]*seriesGroup, len(g.series.groups))
		c.oldUpstreams = g.upstreams
		c.oldSessionZones = g.sessionZones
		c.oldLimitZones = g.limitZones
		c.certFiles.Previous = g.certificates.parsed
	}
	c.proxyEnv = proxy.CompileEnv{
		OwnListeners:       c.g.OwnListeners,
		VarTable:           c.g.varTable,
		FindFixedTarget:    c.compileLocationTarget,
		ResolveTarget:      c.targetResolver(),
		CertFiles:          &c.certFiles,
		ConfPrefix:         conf.ConfPrefix,
		ShedIdle:           c.b.shedIdleConns,
		Listeners:          c.b.sockets,
		WebSockets:         &c.b.webSockets,
		Host:               c.b.options.Host,
		Pacer:              c.b.options.Pacer,
		AllowedUnixSockets: conf.AllowedSockets(),
	}
	if err := errors.Join(c.compileHTTP(conf.HTTP), c.compileStream(conf.Stream)); err != nil {
		c.g.close()
		if b.options.Offline { // a step that returned its own error has left out the recorded ones
			err = errors.Join(append(c.errs, err)...)
		}
		return nil, conf.RedactError(err)
	}
	c.applyDebugConnections()
	c.addTotalSeries()
	c.g.certificates = certificateList{certSlots: c.certFiles.Slots(), watcher: c.certFiles.NewWatcher(), parsed: c.certFiles.ParsedKeyPairs()}
	for name, z := range c.g.upstreams {
		c.g.targets[ascii.ToLower(string(name))] = z.proxyTarget
	}
	c.g.EndCompilation()
	c.g.varTable.EndCompilation()
	for _, logs := range c.g.accessLogs {
		logs.EndCompilation()
	}
	return c, nil
}

// fileReader returns the function that reads the files referenced by conf, whose contents may be embedded in conf.
func (b *Balancer) fileReader(conf *config.Config) func(string) ([]byte, error) {
	return func(name string) ([]byte, error) {
		if data, ok := conf.PackedFile(name); ok {
			return data, nil
		}
		return (&tlsconfig.FileLoader{ReadFile: b.options.ReadFile}).Read(name)
	}
}

func (c *compiler) compileHTTP(h *config.HTTP) error {
	if h == nil {
		return nil
	}
	c.httpOrStreamBlockState = httpOrStreamBlockState{block: config.InHTTP, varTable: c.g.varTable}
	if err := c.compileHTTPServers(h); err != nil {
		return err
	}
	c.g.NumVariableSlots = c.varTable.NumSlots()
	if err := c.buildHealthChecks(); err != nil {
		return err
	}
	for _, a := range c.g.Addresses {
		a.RecordClientHello = c.varTable.AnyVariableUsed("ssl_ciphers", "ssl_curves", "ssl_session_id", "ssl_server_cert_type")
	}
	c.logConfigWarnings(c.g.conf.Texts)
	return nil
}

// compileHTTPServers compiles the http block's contents, ordered so that every name is defined before it is used.
func (c *compiler) compileHTTPServers(h *config.HTTP) error {
	if err := c.compileVariables(h); err != nil {
		return err
	}
	c.accessLogs = c.openLogs(h)
	if err := c.loadStickyKeys(h.StickyKeys); err != nil {
		return err
	}
	if err := c.compileUpstreams(h.Upstreams); err != nil {
		return err
	}
	c.compileStickyUpstreams()
	if err := c.openCaches(h); err != nil {
		return err
	}
	if err := c.compileTracer(h.Trace); err != nil {
		return err
	}
	if err := c.compileRecorder(); err != nil {
		return err
	}
	if err := c.compileOIDCProviders(h); err != nil {
		return err
	}
	c.g.limitZones = limit.NewZones(h.LimitZones, c.oldLimitZones)
	c.limitZones = c.g.limitZones
	for _, m := range h.Matches { // compile every match block, so that errors in unused ones are reported too
		if _, err := health.NewMatch(c.g.varTable, m); err != nil {
			return err
		}
	}
	servers := make([]*site.Server, len(h.Servers))
	for i, s := range h.Servers {
		var err error
		servers[i], err = c.compileServer(s)
		c.addError(err)
	}
	c.addError(c.collectUpstreamHealthChecks(h.Upstreams))
	if err := c.stopOnErrors(); err != nil {
		return err
	}
	c.openOverriddenLogs(h)
	c.answerACMEChallenges(servers)
	if err := c.compileOTel(h); err != nil {
		return err
	}
	return c.groupByAddress(servers)
}

// Larger values in the configuration act as these.
const (
	maxHeaderFields        = math.MaxUint16 // request.Header indexes its fields with 16 bits
	maxHTTP2Streams        = 1 << 24
	maxHTTP2RecvBufferSize = 1 << 20 // each connection that is being read takes a whole buffer
)

func (c *compiler) compileServer(conf *config.Server) (*site.Server, error) {
	maxHeaderSize := conf.LargeHeaderBuffers.TotalSize()
	maxLineSize := int(min(conf.LargeHeaderBuffers.Size, int64(maxHeaderSize)))
	s := &site.Server{Conf: conf, Name: []byte(primaryServerName(conf)), StatusZone: c.statusZone(conf.StatusZone, serverZones), HTTP1Limits: http1.Limits{
		MaxStartLineSize: maxLineSize, MaxFieldSize: maxLineSize, MaxHeaderSize: maxHeaderSize,
		MaxFields: min(conf.MaxHeaders, maxHeaderFields), AllowUnderscores: conf.UnderscoresInHeaders, IgnoreInvalidHeaders: conf.IgnoreInvalidHeaders,
		AllowConnect: conf.HasTunnel,
	}}
	s.HTTP2Limits = http2.Limits{
		MaxStreams: min(conf.HTTP2.MaxStreams, maxHTTP2Streams), InitialStreamWindow: int32(conf.HTTP2.BodyPrereadWindow),
		HeaderLimits: multiplex.HeaderLimits{
			MaxHeaderSize: s.HTTP1Limits.MaxHeaderSize, MaxHeaderFieldSize: s.HTTP1Limits.MaxFieldSize, MaxHeaderFields: s.HTTP1Limits.MaxFields,
			AllowUnderscores: s.HTTP1Limits.AllowUnderscores, IgnoreInvalidHeaders: s.HTTP1Limits.IgnoreInvalidHeaders,
		},
	}
	s.HTTP2ReadBuffers = c.http2RecvBufferPool(int(min(conf.HTTP2.RecvBufferSize, maxHTTP2RecvBufferSize)))
	c.apiPath = findAPIPath(conf.Locations)
	c.locationScope.server = conf
	c.serverHasVariablePass = false
	c.addLocationSeries(conf)
	s.DefaultLocation = c.compileLocation(conf.DefaultLocation())
	var err error
	s.Script, err = c.compileScript(conf.Rewrite)
	c.addError(err)
	s.DefaultLocation.IfBlocks = c.compileIfBlocks(s.Script)
	s.Locations, err = route.CompileLocations(c.g.varTable, conf.Locations, c.compileLocation)
	if err != nil && c.b.options.Offline { // the locations after the invalid one were not compiled
		for i := range conf.Locations {
			_, err := route.CompileLocations(c.g.varTable, conf.Locations[i:i+1], c.compileLocation)
			c.addError(err)
		}
	}
	if c.serverHasVariablePass {
		s.Upstreams = c.g.targets
	}
	return s, err
}

// http2RecvBufferPool returns the HTTP/2 receive buffer pool. All servers share it, since the size is set once for the http
// block.
func (c *compiler) http2RecvBufferPool(size int) *sync.Pool {
	if c.recvBufPool == nil {
		c.recvBufPool = &sync.Pool{New: func() any { b := make([]byte, size); return &b }}
	}
	return c.recvBufPool
}

// commitPoolsAndZones applies the new configuration's upstream peer pools and zone settings in place of the old ones.
func (c *compiler) commitPoolsAndZones() {
	var changes []*upstream.PreparedChange
	for _, z := range c.g.upstreams {
		changes = append(changes, z.pendingChange)
		z.idleConns.Configure(z.keepaliveLimits)
		z.pendingChange = nil // the change has been applied, so free it
	}
	c.g.configureSessionZones(c.b.clusterPublisher)
	c.g.configureLimitSync(c.b.clusterPublisher)
	c.b.traces.trim(maxTraces(c.g.conf))
	c.b.keyvals.Activate(c.g.keyvals)
	c.b.oidc.Activate(c.g.oidcProviders)
	c.b.stickyKeys.setFileKeys(c.g.stickyKeys, c.g.conf.Cluster == nil)
	if err := c.b.upstreamTable.Commit(changes); err != nil {
		c.b.options.Log.Logf(errorlog.Alert, 0, "%v", err)
	}
	c.b.canaryReleases.applyToGeneration(c.g)
}
