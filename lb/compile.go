package lb

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/filter"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/variable"
)

// compiler builds a generation. Every step that can fail runs here, before the running generation is touched.
type compiler struct {
	b             *Balancer
	g             *generation
	errs          []error
	seenErrs      map[string]bool                       // messages in errs, for deduplication
	oldUpstreams  map[config.UpstreamKey]*upstreamState // from the active generation
	loggers       map[string]*errorlog.Logger
	tickets       map[string]*cert.TicketKeys           // keyed by file names
	recvBufPool   *sync.Pool                            // buffers of http2_recv_buffer_size
	files         cert.Files                            // certificates and passwords read so far
	resolvers     map[*config.Resolver]*config.Resolver // copies with name server hosts resolved
	warned        map[config.Pos]bool                   // directives already warned about
	env           proxy.Env
	pendingChecks []pendingCheck
	oldSessions   map[string]*sessionZone // from the active generation, like oldLimits
	oldLimits     limit.Zones
	apiPath       string // API path of the server being compiled
	scope         adminScope
	blockState

	links    access.SecureLinks
	referers access.Referers
	tokens   *access.JWTVariables

	lacksIPv6 func() bool
}

// compile turns a configuration into a generation.
func (b *Balancer) compile(conf *config.Config) (*compiler, error) {
	c := &compiler{b: b, loggers: map[string]*errorlog.Logger{}, tickets: map[string]*cert.TicketKeys{}, warned: map[config.Pos]bool{}, resolvers: map[*config.Resolver]*config.Resolver{},
		files: b.certFiles(), lacksIPv6: sync.OnceValue(lacksIPv6)}
	c.g = &generation{
		conf: conf, table: variable.NewTable(), upstreams: map[config.UpstreamKey]*upstreamState{}, upstreamsByLowerName: map[string]*upstreamState{}, sessions: map[string]*sessionZone{},
		serverZones: map[string]*statuszone.Zone{}, locationZones: map[string]*statuszone.Zone{}, streamZones: map[string]*statuszone.Zone{}, keyvals: keyval.Zones{},
	}
	c.g.Generation = site.New(b.lastGeneration.Add(1), c.g.close)
	if g := b.current.Load(); g != nil {
		c.oldUpstreams, c.oldSessions, c.oldLimits = g.upstreams, g.sessions, g.limits
	}
	c.env = proxy.Env{Table: c.g.table, Target: c.target, Resolve: c.targetResolver(), Files: &c.files, ConfPrefix: conf.ConfPrefix, ShedIdle: c.b.shedIdleConns}
	if err := errors.Join(c.compileHTTP(conf.HTTP), c.compileStream(conf.Stream)); err != nil {
		c.g.close()
		return nil, err
	}
	for name, z := range c.g.upstreams {
		c.g.upstreamsByLowerName[ascii.ToLower(string(name))] = z
	}
	return c, nil
}

// compileHTTP compiles the http block.
func (c *compiler) compileHTTP(h *config.HTTP) error {
	if h == nil {
		return nil
	}
	c.blockState = blockState{block: config.InHTTP, table: c.g.table}
	if err := c.compileHTTPServers(h); err != nil {
		return err
	}
	c.g.Slots = c.table.Slots()
	if err := c.buildHealthPlans(); err != nil {
		return err
	}
	for _, a := range c.g.Addresses {
		a.RecordClientHello = c.table.Used("ssl_ciphers", "ssl_curves", "ssl_session_id", "ssl_server_cert_type")
	}
	c.logWarnings(c.g.conf.Texts)
	return nil
}

// logWarnings reports settings that are valid but may not behave as expected. It must run last, because looking up a
// variable marks it as used.
func (c *compiler) logWarnings(texts []config.Text) {
	for _, x := range c.table.SlowRegexes() {
		reason, _ := x.Slow()
		c.b.options.Log.Logf(errorlog.Notice, 0, "regular expression %q needs backtracking (%s) and runs under a time limit in %s", x, reason, x.Pos())
	}
	c.warnUnknownVariables(texts)
}

// compileHTTPServers compiles the http block's contents, ordered so that every name is defined before it is used.
func (c *compiler) compileHTTPServers(h *config.HTTP) error {
	if err := c.compileVariables(h); err != nil {
		return err
	}
	c.logs = c.openLogs(h)
	if err := c.loadStickyKeys(h.StickyKeys); err != nil {
		return err
	}
	if err := c.compileUpstreams(h.Upstreams); err != nil {
		return err
	}
	if err := c.openCaches(h); err != nil {
		return err
	}
	if err := c.compileTracer(h.Trace); err != nil {
		return err
	}
	c.g.limits = limit.NewZones(h.LimitZones, c.oldLimits)
	c.limitZones = c.g.limits
	if err := c.validateMatches(h); err != nil {
		return err
	}
	servers := make([]*site.Server, len(h.Servers))
	for i, s := range h.Servers {
		var err error
		servers[i], err = c.compileServer(s)
		c.addError(err)
	}
	if err := errors.Join(c.errs...); err != nil {
		return err
	}
	return c.groupByAddress(servers)
}

// compileUpstreams compiles a block's upstreams and returns all their errors joined.
func (c *compiler) compileUpstreams(all []*config.Upstream) error {
	for _, u := range all {
		c.addError(c.compileUpstream(u))
	}
	return errors.Join(c.errs...)
}

// addError records a configuration error so that all errors are reported together. It drops duplicates, since an
// inherited setting fails in many places.
func (c *compiler) addError(err error) {
	if err == nil || c.seenErrs[err.Error()] {
		return
	}
	if c.seenErrs == nil {
		c.seenErrs = map[string]bool{}
	}
	c.seenErrs[err.Error()] = true
	c.errs = append(c.errs, err)
}

// compileVariables fills the variable table: first the built-in variables, then those the configuration declares, and
// only then the values of the latter, which may refer to each other.
func (c *compiler) compileVariables(h *config.HTTP) error {
	t := c.g.table
	filter.AddVariables(t)
	request.AddVariables(t, request.Env{
		Hostname: c.b.options.Hostname, PID: os.Getpid(), Version: c.b.options.Version, Counts: c.b.front.ConnCounts,
	})
	proxy.AddVariables(t)
	c.links, c.referers, c.tokens = access.NewSecureLinks(t), access.NewReferers(t), access.NewJWTVariables(t)
	c.addError(c.tokens.Declare(h.JWTVariables))
	return c.compileVariableBlocks(h)
}

// compileVariableBlocks compiles the directives that define variables: map, geo, split_clients, keyval, GeoIP, captures
// and `set`.
func (c *compiler) compileVariableBlocks(h *config.HTTP) error {
	t := c.table
	if err := route.DeclareVariables(t, h); err != nil {
		return err
	}
	var deferred []interface{ Compile(*variable.Table) error }
	for _, m := range h.Maps {
		deferred = append(deferred, variable.NewMapping(t, m))
	}
	for _, g := range h.Geos {
		deferred = append(deferred, variable.NewGeo(t, g))
	}
	for _, s := range h.SplitClients {
		deferred = append(deferred, variable.NewSplit(t, s))
	}
	pairs, err := c.b.keyvals.Open(h.KeyvalZones, c.b.options.ClusterSync != nil)
	if err != nil {
		return err
	}
	maps.Copy(c.g.keyvals, pairs)
	for _, k := range h.Keyvals {
		deferred = append(deferred, keyval.NewVariable(t, k, c.g.keyvals))
	}
	for _, g := range h.Databases {
		deferred = append(deferred, variable.NewGeoIP(t, g, variable.GeoIPOptions{Read: c.files.Read, Log: c.b.options.Log}))
	}
	for _, l := range deferred {
		c.addError(l.Compile(t))
	}
	return errors.Join(c.errs...)
}

// compileServer compiles one server block.
func (c *compiler) compileServer(conf *config.Server) (*site.Server, error) {
	s := &site.Server{Conf: conf, Name: []byte(firstName(conf)), Zone: c.statusZone(conf.StatusZone, serverZones), Limits: http1.Limits{
		LineSize: int(conf.LargeHeaderBuffers.Size), FieldSize: int(conf.LargeHeaderBuffers.Size),
		TotalSize: int(conf.LargeHeaderBuffers.Size) * conf.LargeHeaderBuffers.Number,
		MaxFields: conf.MaxHeaders, AllowUnderscores: conf.UnderscoresInHeaders, IgnoreInvalid: conf.IgnoreInvalidHeaders,
		AllowConnect: conf.Connects,
	}}
	s.HTTP2 = http2.Limits{
		MaxStreams: conf.HTTP2.MaxStreams, Window: int32(conf.HTTP2.BodyPrereadWindow),
		HeaderSize: s.Limits.TotalSize, FieldSize: s.Limits.FieldSize, MaxFields: s.Limits.MaxFields,
		AllowUnderscores: s.Limits.AllowUnderscores, IgnoreInvalid: s.Limits.IgnoreInvalid,
	}
	s.HTTP2ReadBuffers = c.recvBuffers(int(conf.HTTP2.RecvBufferSize))
	c.apiPath, c.scope.server = findAPIPath(conf.Locations), conf
	s.DefaultLocation = c.compileLocation(conf.DefaultLocation())
	var err error
	s.Script, err = c.compileScript(conf.Rewrite)
	c.addError(err)
	s.DefaultLocation.Branches = c.compileBranches(s.Script)
	s.Locations, err = route.CompileLocations(c.g.table, conf.Locations, c.compileLocation)
	return s, err
}

// recvBuffers returns the HTTP/2 receive buffer pool. All servers share it, since the size is set once for the http
// block.
func (c *compiler) recvBuffers(size int) *sync.Pool {
	if c.recvBufPool == nil {
		c.recvBufPool = &sync.Pool{New: func() any { b := make([]byte, size); return &b }}
	}
	return c.recvBufPool
}

// firstName returns $server_name: a regular expression as written, ".example.com" without its leading dot.
func firstName(conf *config.Server) string {
	n := conf.Names[0]
	switch n.Kind {
	case config.NameRegex:
		return "~" + n.Name
	case config.NameDot:
		return n.Name[1:]
	}
	return n.Name
}

// groupByAddress groups the servers by their listen addresses.
func (c *compiler) groupByAddress(servers []*site.Server) error {
	byName := map[string]*site.Address{}
	for _, s := range servers {
		for i := range s.Conf.Listens {
			l := &s.Conf.Listens[i]
			if c.skipsListen(s.Conf, l) {
				continue
			}
			spec, err := c.listenSpec(l)
			if err != nil {
				return err
			}
			a := byName[spec.Name()]
			if a == nil {
				a = &site.Address{Spec: len(c.g.specs), Default: s}
				byName[spec.Name()] = a
				c.g.Addresses = append(c.g.Addresses, a)
				c.g.Listeners.Add(upstream.Addr{AddrPort: spec.Addr, Path: spec.Path})
				c.g.specs = append(c.g.specs, spec)
			} else if l.OptionsSet {
				c.g.specs[a.Spec] = spec
			}
			if l.DefaultServer {
				a.Default = s
			}
			a.TLS = a.TLS || l.SSL
			a.HTTP2 = a.HTTP2 || l.HTTP2
			a.ProxyProtocol = a.ProxyProtocol || l.ProxyProtocol
			a.AddServerLimits(s)
		}
	}
	for _, s := range servers {
		if err := c.registerServer(s, byName); err != nil {
			return err
		}
	}
	return nil
}

// registerServer adds a server's names to its addresses, and loads its certificate if one of them uses TLS.
func (c *compiler) registerServer(s *site.Server, byName map[string]*site.Address) error {
	for i := range s.Conf.Listens {
		if c.skipsListen(s.Conf, &s.Conf.Listens[i]) {
			continue
		}
		spec, err := c.listenSpec(&s.Conf.Listens[i])
		if err != nil {
			return err
		}
		a := byName[spec.Name()]
		if a.Hosts == nil {
			a.Hosts = route.NewHosts(a.Default)
		}
		for _, n := range s.Conf.Names {
			if _, err := a.Hosts.Add(c.g.table, n, s); err != nil {
				return err
			}
		}
		if a.TLS && s.TLS == nil {
			if err := c.compileTLS(s, a.Default); err != nil {
				return err
			}
		}
	}
	return nil
}

// listenSpec converts a listen directive to a listen.Spec, resolving a host name if necessary.
func (c *compiler) listenSpec(l *config.Listen) (listen.Spec, error) {
	s := listen.Spec{Addr: l.Addr, Path: l.Unix, UDP: l.UDP, Bind: l.Options.Bind || l.OptionsSet, Options: listenOptions(&l.Options)}
	s.Options.FreeBind = l.Addr.IsValid() && c.g.conf.Cluster.IsVirtualIP(l.Addr.Addr())
	if l.Host != "" {
		addrs, err := lookupHost(l.Host)
		if err != nil {
			return s, l.Pos.Errorf("host not found in %q of the \"listen\" directive", l.Text)
		}
		s.Addr = netip.AddrPortFrom(addrs[0], l.Port)
	}
	return s, nil
}

func listenOptions(o *config.ListenOptions) listen.Options {
	out := listen.Options{
		Backlog: o.Backlog, ReusePort: o.ReusePort, DualStack: !o.IPv6Only, FastOpen: max(o.FastOpen, 0),
		RcvBuf: int(o.RcvBuf), SndBuf: int(o.SndBuf), Multipath: o.Multipath,
	}
	if o.Deferred {
		out.Deferred = time.Second
	}
	k := o.KeepAlive
	out.KeepAlive = listen.KeepAlive{Idle: k.Idle, Interval: k.Interval, Count: k.Count}
	switch k.Mode {
	case config.FlagOn:
		out.KeepAlive.Mode = listen.KeepAliveOn
	case config.FlagOff:
		out.KeepAlive.Mode = listen.KeepAliveOff
	}
	return out
}

// lookupTimeout bounds a DNS lookup while a configuration is loaded.
const lookupTimeout = 5 * time.Second

// lookupHost resolves a name with the system resolver.
func lookupHost(host string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{a}, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	return addrs, err
}
