package lb

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/accesslog"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/stream"
	"github.com/weir-lb/weir/lb/variable"
)

// blockState is the compiler state that the http and stream blocks each have separately.
type blockState struct {
	block      config.Context // the block being compiled
	table      *variable.Table
	logs       *accesslog.Set
	limitZones limit.Zones
}

// openLogs creates the set of access logs for a block.
func (c *compiler) openLogs(h *config.HTTP) *accesslog.Set {
	o := accesslog.Options{Outputs: c.b.options.Logs, Variables: c.table, Formats: h.LogFormats, Errors: c.b.options.Log, Prefix: c.g.conf.Prefix}
	if c.block != config.InStream { // a session has no root directory
		o.RootExists = rootExists
	}
	logs := accesslog.NewSet(o)
	c.g.logs = append(c.g.logs, logs)
	return logs
}

// compileStream compiles the stream block.
func (c *compiler) compileStream(h *config.HTTP) error {
	if h == nil {
		return nil
	}
	var before limit.Zones
	if old := c.b.current.Load(); old != nil {
		before = old.streamLimits
	}
	c.blockState = blockState{block: config.InStream, table: variable.NewTable(), limitZones: limit.NewZones(h.LimitZones, before)}
	c.g.streamLimits = c.limitZones
	request.AddSessionVariables(c.table, request.Env{Hostname: c.b.options.Hostname, PID: os.Getpid(), Version: c.b.options.Version})
	first, err := stream.NewPreread(c.table)
	if err := errors.Join(err, c.compileVariableBlocks(h)); err != nil {
		return err
	}
	c.logs = c.openLogs(h)
	if err := c.compileUpstreams(h.Upstreams); err != nil {
		return err
	}
	servers := make([]*stream.Server, len(h.Servers))
	for i, s := range h.Servers {
		var err error
		servers[i], err = c.compileStreamServer(s)
		c.addError(err)
	}
	if err := errors.Join(c.errs...); err != nil {
		return err
	}
	s := &stream.Site{Generation: c.g.Generation, FirstSpec: len(c.g.specs), Preread: first}
	if err := c.groupStreamByAddress(s, servers); err != nil {
		return err
	}
	s.Slots = c.table.Slots()
	if err := c.buildStreamHealthPlans(servers, s.Slots); err != nil {
		return err
	}
	c.g.streams = s
	c.logWarnings(c.g.conf.StreamTexts)
	return nil
}

// compileStreamServer compiles one server in the stream block.
func (c *compiler) compileStreamServer(conf *config.Server) (*stream.Server, error) {
	s := &stream.Server{Server: site.Server{Conf: conf, Name: []byte(firstName(conf)), Zone: c.statusZone(conf.StatusZone, streamZones)}}
	own := &config.Location{Pos: conf.Pos, Settings: conf.Clone()}
	own.ProxySettings.IgnoreClientAbort = true // do not watch the client for a disconnect
	s.DefaultLocation = &site.Location{Conf: own, Generation: c.g.Generation}
	var err error
	if s.Script, err = c.compileScript(conf.Rewrite); err != nil {
		return nil, err
	}
	for _, step := range []func(*site.Location) error{c.compileLogging, c.compileResolver} {
		if err := step(s.DefaultLocation); err != nil {
			return nil, err
		}
	}
	if err := c.compileStreamAccess(s); err != nil {
		return nil, err
	}
	if conf.Stream.Return != nil {
		s.Return, err = variable.CompileConfig(c.table, *conf.Stream.Return)
		return s, err
	}
	if conf.Stream.Pass != nil {
		to := *conf.Stream.Pass
		if to.Value, err = resolveHostPort(to.Value); err != nil {
			return nil, to.Pos.Errorf(`host not found in "%s" of the "pass" directive: %v`, conf.Stream.Pass.Value, err)
		}
		s.Pass, err = variable.CompileConfig(c.table, to)
		return s, err
	}
	if conf.Stream.Proxy == nil {
		return s, nil
	}
	return s, c.compileStreamProxy(s)
}

// resolveHostPort replaces the host name in an address such as "localhost:80" with its IP address.
func resolveHostPort(to string) (string, error) {
	host, port, err := net.SplitHostPort(to)
	if _, parseErr := netip.ParseAddr(host); err != nil || parseErr == nil || strings.Contains(to, "$") || strings.HasPrefix(to, "unix:") {
		return to, nil
	}
	addrs, err := lookupHost(host)
	if err != nil {
		return "", err
	}
	first := max(0, slices.IndexFunc(addrs, netip.Addr.Is4)) // prefer IPv4, like nginx
	return net.JoinHostPort(addrs[first].String(), port), nil
}

// compileStreamAccess compiles realip, access rules and limit_conn for a stream server.
func (c *compiler) compileStreamAccess(s *stream.Server) (err error) {
	conf := s.DefaultLocation.Conf
	if s.RealIP, err = access.NewRealIP(conf.RealIP, func(host string) ([]netip.Addr, error) { return lookupHost(host) }); err != nil {
		return err
	}
	if len(conf.AccessRules) > 0 {
		s.Access = access.NewSatisfy(conf.Settings, access.Compile(conf.AccessRules))
	}
	if len(conf.LimitConn) > 0 {
		s.Limit, err = limit.NewConnections(&conf.LimitSettings, c.table, c.limitZones)
	}
	return err
}

// compileStreamProxy compiles proxy_pass and its settings for a stream server.
func (c *compiler) compileStreamProxy(s *stream.Server) (err error) {
	conf, pass := &s.Conf.Stream, s.Conf.Stream.Proxy
	o := connect.Options{
		Table: c.table, Files: &c.files, ConfPrefix: c.g.conf.ConfPrefix, Bind: s.Conf.ProxySettings.Bind,
		Keepalive: s.Conf.ProxySettings.SocketKeepalive, Pos: pass.Pos, ShedIdle: c.b.shedIdleConns,
		ConnectTimeout: s.Conf.ProxySettings.ConnectTimeout,
	}
	if s.Destination, err = variable.CompileConfig(c.table, pass.URL); err != nil {
		return err
	}
	if conf.SSL {
		o.ALPN = conf.ProxyALPN
		t := s.Conf.ProxySettings.TLS
		if t.Name.IsZero() {
			t.Name = config.Text{Value: pass.Host, Pos: pass.Pos}
			if pass.Vars { // cert.Client drops the port
				t.Name = pass.URL
			}
		}
		o.TLS = &t
	}
	if s.Dialer, err = connect.NewSettings(&o); err != nil {
		return err
	}
	for i, rate := range []config.Text{conf.UploadRate, conf.DownloadRate} {
		if s.Rates[i], err = variable.CompileConfig(c.table, rate); err != nil {
			return err
		}
	}
	for from, to := range map[*config.Text]**variable.Template{
		conf.MQTTConnect.ClientID: &s.ClientID, conf.MQTTConnect.Username: &s.Username, conf.MQTTConnect.Password: &s.Password,
	} {
		if from == nil {
			continue
		}
		if *to, err = variable.CompileConfig(c.table, *from); err != nil {
			return err
		}
	}
	if pass.Vars {
		s.MayBlock, s.ResolveTarget = true, c.streamTargetResolver(s.Destination)
		return nil
	}
	target, err := c.target(pass)
	if err != nil {
		return err
	}
	s.ResolveTarget = func(*request.Request) (*connect.Target, int) { return &target.Target, 0 }
	return nil
}

// streamTargetResolver returns a function that evaluates text to an upstream or address.
func (c *compiler) streamTargetResolver(text *variable.Template) func(*request.Request) (*connect.Target, int) {
	resolve := c.targetResolver()
	return func(r *request.Request) (*connect.Target, int) {
		written := text.Value(r)
		host, port, err := config.ParseAddress(string(written))
		if err != nil {
			r.Logf(errorlog.Error, "%v", err)
			return nil, 500
		}
		r.ProxyHost = []byte(config.KeyOf(config.InStream, string(written)))
		target, status := resolve(r, host, port)
		if status != 0 {
			return nil, status
		}
		return &target.Target, 0
	}
}

// groupStreamByAddress groups stream servers by their listen addresses and sets up their names and certificates.
func (c *compiler) groupStreamByAddress(site *stream.Site, servers []*stream.Server) error {
	byKey := map[string]*stream.Address{}
	specIndex := map[string]int{}
	type listed struct {
		*stream.Address
		*stream.Server
	}
	var all []listed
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
			spec.NoDefer = true
			key := spec.Key()
			a := byKey[key]
			if a == nil {
				if slices.ContainsFunc(c.g.specs[:site.FirstSpec], func(o listen.Spec) bool { return o.Key() == key }) {
					return l.Pos.Errorf("a duplicate listen %s: a server of http has it", spec.Name())
				}
				a = &stream.Address{Name: []byte(spec.Name()), Default: s}
				byKey[key], specIndex[key] = a, len(c.g.specs)
				site.Addresses = append(site.Addresses, a)
				c.g.specs = append(c.g.specs, spec)
			} else if l.OptionsSet {
				c.g.specs[specIndex[key]] = spec
			}
			if l.DefaultServer {
				a.Default = s
			}
			a.TLS, a.ProxyProtocol = a.TLS || l.SSL, a.ProxyProtocol || l.ProxyProtocol
			all = append(all, listed{a, s})
		}
	}
	for _, l := range all { // each address's default server is known now
		if err := c.registerStreamServer(l.Address, l.Server); err != nil {
			return err
		}
	}
	return nil
}

// registerStreamServer adds a server's names to one of its addresses.
func (c *compiler) registerStreamServer(a *stream.Address, s *stream.Server) error {
	if a.Hosts == nil {
		a.Hosts = route.NewHosts(a.Default)
	}
	for _, n := range s.Conf.Names {
		if _, err := a.Hosts.Add(c.table, n, s); err != nil {
			return err
		}
	}
	a.RecordClientHello = c.table.Used("ssl_ciphers", "ssl_curves", "ssl_session_id", "ssl_server_cert_type")
	if a.TLS && s.TLS == nil {
		return c.compileTLS(&s.Server, &a.Default.Server)
	}
	return nil
}
