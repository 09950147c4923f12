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
	"github.com/weir-lb/weir/config/ascii"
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

// compiler builds a generation. Everything that can fail fails here, before
// anything that serves is touched.
type compiler struct {
	b       *Balancer
	g       *generation
	faults  []error
	faulty  map[string]bool                       // their texts
	before  map[config.UpstreamKey]*upstreamState // of the generation that serves
	loggers map[string]*errorlog.Logger
	tickets map[string]*cert.TicketKeys           // by the names of their files
	input   *sync.Pool                            // of http2_recv_buffer_size
	files   cert.Files                            // certificates and passwords read so far
	asked   map[*config.Resolver]*config.Resolver // with addresses instead of names
	told    map[config.Pos]bool                   // ssl_ciphers of which was told what is left out
	env     proxy.Env
	wanted  []wantedCheck
	learned map[string]*sessionZone // of the generation that serves, as are limits
	limits  limit.Zones
	api     string // of the server that is being compiled: the path of its API
	scope   adminScope
	ownings

	links    access.Links
	referers access.Referers
	tokens   *access.Tokens

	lacksIPv6 func() bool
}

// compile turns a configuration into a generation.
func (b *Balancer) compile(conf *config.Config) (*compiler, error) {
	c := &compiler{b: b, loggers: map[string]*errorlog.Logger{}, tickets: map[string]*cert.TicketKeys{}, told: map[config.Pos]bool{}, asked: map[*config.Resolver]*config.Resolver{},
		files: b.files(), lacksIPv6: sync.OnceValue(lacksIPv6)}
	c.g = &generation{
		conf: conf, table: variable.NewTable(), upstreams: map[config.UpstreamKey]*upstreamState{}, folded: map[string]*upstreamState{}, sessions: map[string]*sessionZone{},
		serverZones: map[string]*statuszone.Zone{}, locationZones: map[string]*statuszone.Zone{}, streamZones: map[string]*statuszone.Zone{}, pairs: keyval.Zones{},
	}
	c.g.Generation = site.New(b.numbers.Add(1), c.g.close)
	if g := b.current.Load(); g != nil {
		c.before, c.learned, c.limits = g.upstreams, g.sessions, g.limits
	}
	c.env = proxy.Env{Table: c.g.table, Target: c.target, Resolve: c.resolver(), Files: &c.files, ConfPrefix: conf.ConfPrefix, Relieve: c.b.relieve}
	if err := errors.Join(c.http(conf.HTTP), c.stream(conf.Stream)); err != nil {
		c.g.close()
		return nil, err
	}
	for name, z := range c.g.upstreams {
		c.g.folded[ascii.ToLower(string(name))] = z
	}
	return c, nil
}

// http compiles the http block.
func (c *compiler) http(h *config.HTTP) error {
	if h == nil {
		return nil
	}
	c.ownings = ownings{in: config.InHTTP, table: c.g.table}
	if err := c.httpServers(h); err != nil {
		return err
	}
	c.g.Slots = c.table.Slots()
	if err := c.checks(); err != nil {
		return err
	}
	for _, a := range c.g.Addresses {
		a.NotesHello = c.table.Used("ssl_ciphers", "ssl_curves", "ssl_session_id", "ssl_server_cert_type")
	}
	c.remark(c.g.conf.Texts)
	return nil
}

// remark tells of what is in force but not as may be thought. It comes last: looking a variable up counts as a use of it.
func (c *compiler) remark(texts []config.Text) {
	for _, x := range c.table.SlowRegexes() {
		reason, _ := x.Slow()
		c.b.options.Log.Logf(errorlog.Notice, 0, "regular expression %q needs backtracking (%s) and runs under a time limit in %s", x, reason, x.Pos())
	}
	c.warnUnknown(texts)
}

// httpServers compiles in an order in which every name is known before it is used.
func (c *compiler) httpServers(h *config.HTTP) error {
	if err := c.variables(h); err != nil {
		return err
	}
	c.logs = c.openLogs(h)
	if err := c.fileKeys(h.StickyKeys); err != nil {
		return err
	}
	if err := c.upstreams(h.Upstreams); err != nil {
		return err
	}
	if err := c.caches(h); err != nil {
		return err
	}
	if err := c.trace(h.Trace); err != nil {
		return err
	}
	c.g.limits = limit.NewZones(h.LimitZones, c.limits)
	c.zones = c.g.limits
	if err := c.matches(h); err != nil {
		return err
	}
	servers := make([]*site.Server, len(h.Servers))
	for i, s := range h.Servers {
		var err error
		servers[i], err = c.server(s)
		c.fault(err)
	}
	if err := errors.Join(c.faults...); err != nil {
		return err
	}
	return c.addresses(servers)
}

// upstreams compiles those of a block. The error joins what is wrong with any.
func (c *compiler) upstreams(all []*config.Upstream) error {
	for _, u := range all {
		c.fault(c.upstream(u))
	}
	return errors.Join(c.faults...)
}

// fault notes why a part of the configuration cannot be used, so that it is told
// together with those of the others; inherited settings show it in many places.
func (c *compiler) fault(err error) {
	if err == nil || c.faulty[err.Error()] {
		return
	}
	if c.faulty == nil {
		c.faulty = map[string]bool{}
	}
	c.faulty[err.Error()] = true
	c.faults = append(c.faults, err)
}

// variables fills the table: what requests tell, then what the file declares,
// and only then the texts of the latter, which may name each other.
func (c *compiler) variables(h *config.HTTP) error {
	t := c.g.table
	filter.AddVariables(t)
	request.AddVariables(t, request.Env{
		Hostname: c.b.options.Hostname, PID: os.Getpid(), Version: c.b.options.Version, Counts: c.b.front.Counts,
	})
	proxy.AddVariables(t)
	c.links, c.referers, c.tokens = access.NewLinks(t), access.NewReferers(t), access.NewTokens(t)
	c.fault(c.tokens.Declare(h.JWTVariables))
	return c.blocks(h)
}

// blocks compiles those that make variables, as captures and `set` do.
func (c *compiler) blocks(h *config.HTTP) error {
	t := c.table
	if err := route.DeclareVariables(t, h); err != nil {
		return err
	}
	var later []interface{ Compile(*variable.Table) error }
	for _, m := range h.Maps {
		later = append(later, variable.NewMapping(t, m))
	}
	for _, g := range h.Geos {
		later = append(later, variable.NewGeo(t, g))
	}
	for _, s := range h.SplitClients {
		later = append(later, variable.NewSplit(t, s))
	}
	pairs, err := c.b.pairs.Open(h.KeyvalZones, c.b.options.Outlet != nil)
	if err != nil {
		return err
	}
	maps.Copy(c.g.pairs, pairs)
	for _, k := range h.Keyvals {
		later = append(later, keyval.NewVariable(t, k, c.g.pairs))
	}
	for _, g := range h.Databases {
		later = append(later, variable.NewGeoIP(t, g, variable.Files{Read: c.files.Read, Log: c.b.options.Log}))
	}
	for _, l := range later {
		c.fault(l.Compile(t))
	}
	return errors.Join(c.faults...)
}

// server compiles one server block.
func (c *compiler) server(conf *config.Server) (*site.Server, error) {
	s := &site.Server{Conf: conf, Name: []byte(firstName(conf)), Zone: c.statusZone(conf.StatusZone, serverZones), Limits: http1.Limits{
		LineSize: int(conf.LargeHeaderBuffers.Size), FieldSize: int(conf.LargeHeaderBuffers.Size),
		TotalSize: int(conf.LargeHeaderBuffers.Size) * conf.LargeHeaderBuffers.Number,
		MaxFields: conf.MaxHeaders, Underscores: conf.UnderscoresInHeaders, IgnoreInvalid: conf.IgnoreInvalidHeaders,
		Connect: conf.Connects,
	}}
	s.HTTP2 = http2.Limits{
		MaxStreams: conf.HTTP2.MaxStreams, Window: int32(conf.HTTP2.BodyPrereadWindow),
		HeadSize: s.Limits.TotalSize, FieldSize: s.Limits.FieldSize, MaxFields: s.Limits.MaxFields,
		Underscores: s.Limits.Underscores, IgnoreInvalid: s.Limits.IgnoreInvalid,
	}
	s.Input = c.inputs(int(conf.HTTP2.RecvBufferSize))
	c.api, c.scope.server = apiOf(conf.Locations), conf
	s.Own = c.location(conf.Own())
	var err error
	s.Script, err = c.scriptOf(conf.Rewrite)
	c.fault(err)
	s.Own.Branches = c.branches(s.Script)
	s.Locations, err = route.CompileLocations(c.g.table, conf.Locations, c.location)
	return s, err
}

// inputs returns the buffers of one size; servers share them, since the size
// is one for all of http.
func (c *compiler) inputs(size int) *sync.Pool {
	if c.input == nil {
		c.input = &sync.Pool{New: func() any { b := make([]byte, size); return &b }}
	}
	return c.input
}

// firstName is $server_name; a regular expression shows as it was written,
// ".example.com" without its dot.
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

// addresses groups the servers by the addresses they listen on.
func (c *compiler) addresses(servers []*site.Server) error {
	byName := map[string]*site.Address{}
	for _, s := range servers {
		for i := range s.Conf.Listens {
			l := &s.Conf.Listens[i]
			if c.skipsListen(s.Conf, l) {
				continue
			}
			spec, err := c.spec(l)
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
			a.Admit(s)
		}
	}
	for _, s := range servers {
		if err := c.join(s, byName); err != nil {
			return err
		}
	}
	return nil
}

// join makes a server's names known on its addresses, and its certificate
// ready where one of them is for TLS.
func (c *compiler) join(s *site.Server, byName map[string]*site.Address) error {
	for i := range s.Conf.Listens {
		if c.skipsListen(s.Conf, &s.Conf.Listens[i]) {
			continue
		}
		spec, err := c.spec(&s.Conf.Listens[i])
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
			if err := c.tlsServer(s, a.Default); err != nil {
				return err
			}
		}
	}
	return nil
}

// spec is what package listen is asked for; a host name is looked up.
func (c *compiler) spec(l *config.Listen) (listen.Spec, error) {
	s := listen.Spec{Addr: l.Addr, Path: l.Unix, UDP: l.UDP, Bind: l.Options.Bind || l.OptionsSet, Options: listenOptions(&l.Options)}
	s.Options.FreeBind = l.Addr.IsValid() && c.g.conf.Cluster.Floats(l.Addr.Addr())
	if l.Host != "" {
		addrs, err := lookup(l.Host)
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

// lookupLimit bounds a name's look-up while a configuration is loaded.
const lookupLimit = 5 * time.Second

// lookup resolves a name with the system's resolver.
func lookup(host string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{a}, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupLimit)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	return addrs, err
}
