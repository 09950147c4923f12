package lb

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/stream"
	"github.com/weir-lb/weir/lb/variable"
)

func (c *compiler) compileStream(h *config.HTTP) error {
	if h == nil {
		return nil
	}
	var before limit.Zones
	if old := c.b.currentGen.Load(); old != nil {
		before = old.streamLimitZones
	}
	c.httpOrStreamBlockState = httpOrStreamBlockState{
		block:      config.InStream,
		varTable:   newVariableTable(c.g.conf),
		limitZones: limit.NewZones(h.LimitZones, before),
	}
	c.g.streamLimitZones = c.limitZones
	request.AddSessionVariables(c.varTable, request.ProcessInfo{Hostname: c.b.options.Hostname, PID: os.Getpid(), Version: c.b.options.Version})
	first, err := stream.NewPrereadVariables(c.varTable)
	if err := errors.Join(err, c.compileVariableBlocks(h)); err != nil {
		return err
	}
	c.accessLogs = c.openLogs(h)
	if err := c.compileUpstreams(h.Upstreams); err != nil {
		return err
	}
	servers := make([]*stream.Server, len(h.Servers))
	for i, s := range h.Servers {
		var err error
		servers[i], err = c.compileStreamServer(s)
		c.addError(err)
	}
	checkServers := c.compileStreamHealthCheckServers(h.Upstreams)
	if err := errors.Join(c.errs...); err != nil {
		return err
	}
	c.openOverriddenLogs(h)
	s := &stream.Site{Generation: c.g.Generation, FirstListenIndex: len(c.g.listenSpecs), PrereadVars: first, AllUpstreams: c.g.targets}
	if err := c.groupStreamByAddress(s, servers); err != nil {
		return err
	}
	s.NumVariableSlots = c.varTable.NumSlots()
	if err := c.buildStreamHealthChecks(append(checkServers, servers...), s.NumVariableSlots); err != nil {
		return err
	}
	s.EndCompilation()
	c.g.streamSite = s
	c.logConfigWarnings(c.g.conf.StreamTexts)
	return nil
}

func (c *compiler) compileStreamServer(conf *config.Server) (*stream.Server, error) {
	s := &stream.Server{Server: site.Server{Conf: conf, Name: []byte(primaryServerName(conf)), StatusZone: c.statusZone(conf.StatusZone, streamZones)}}
	own := &config.Location{Pos: conf.Pos, Settings: conf.Settings, ProtocolSettings: conf.ProtocolSettings}
	own.ProxySettings = new(*conf.ProxySettings)
	own.ProxySettings.IgnoreClientAbort = true // do not watch the client for a disconnect
	s.DefaultLocation = &site.Location{Settings: &site.Settings{}, Conf: own, Generation: c.g.Core(), Stats: c.serverSeries("stream", conf)}
	c.g.recordRoute(s.DefaultLocation.Stats)
	var err error
	s.Script, err = c.compileScript(conf.Rewrite)
	if err != nil {
		return nil, err
	}
	for _, step := range []func(*site.Settings, *config.Settings) error{c.compileLogging, c.compileResolver} {
		if err := step(s.DefaultLocation.Settings, conf.Settings); err != nil {
			return nil, err
		}
	}
	if err := c.compileStreamAccess(s); err != nil {
		return nil, err
	}
	if conf.Stream.Return != nil {
		s.ReturnText, err = variable.CompileConfig(c.varTable, *conf.Stream.Return)
		return s, err
	}
	if conf.Stream.Pass != nil {
		to := *conf.Stream.Pass
		to.Value, err = c.resolveHostPort(to.Value, to.Pos)
		if err != nil {
			return nil, to.Pos.Errorf(`host not found in "%s" of the "pass" directive: %v`, conf.Stream.Pass.Value, err)
		}
		s.PassListenerAddr, err = variable.CompileConfig(c.varTable, to)
		return s, err
	}
	if conf.Stream.Proxy == nil {
		return s, nil
	}
	return s, c.compileStreamProxy(s)
}

// resolveHostPort replaces the host name in an address such as "localhost:80" with its IP address.
func (c *compiler) resolveHostPort(to string, at config.Pos) (string, error) {
	host, port, err := net.SplitHostPort(to)
	if _, parseErr := netip.ParseAddr(host); err != nil || parseErr == nil || strings.Contains(to, "$") || strings.HasPrefix(to, "unix:") {
		return to, nil
	}
	addrs, err := c.lookupHost(host, at)
	if err != nil {
		return "", err
	}
	first := max(0, slices.IndexFunc(addrs, netip.Addr.Is4)) // prefer IPv4, like nginx
	return net.JoinHostPort(addrs[first].String(), port), nil
}

// compileStreamAccess compiles realip, access rules and limit_conn for a stream server.
func (c *compiler) compileStreamAccess(s *stream.Server) (err error) {
	conf := s.DefaultLocation.Conf
	s.RealIP, err = c.inheritedLists.compileRealIP(conf.RealIP, c.lookupHost)
	if err != nil {
		return err
	}
	if len(conf.AccessRules) > 0 {
		s.Access = access.NewSatisfyHandler(conf.Settings, c.compileIPRules(conf.AccessRules))
	}
	if len(conf.LimitConn) > 0 {
		s.ConnLimit, err = limit.NewConnLimiter(&conf.LimitSettings, c.varTable, c.limitZones)
	}
	return err
}

func (c *compiler) compileStreamProxy(s *stream.Server) (err error) {
	conf := s.Conf.Stream
	pass := s.Conf.Stream.Proxy
	o := connpool.DialOptions{
		Variables: c.varTable, CertFileLoader: &c.certFiles, ConfPrefix: c.g.conf.ConfPrefix, Bind: s.Conf.ProxySettings.Bind,
		TCPKeepalive: s.Conf.ProxySettings.SocketKeepalive, Pos: pass.Pos, ShedIdleConns: c.b.shedIdleConns,
		ConnectTimeout: s.Conf.ProxySettings.ConnectTimeout, AllowedUnixSockets: c.g.conf.AllowedSockets(), Host: c.b.options.Host,
		Pacer: c.b.options.Pacer,
	}
	s.ProxyPassValue, err = variable.CompileConfig(c.varTable, pass.URL)
	if err != nil {
		return err
	}
	if conf.SSL {
		o.ALPN = conf.ProxyALPN
		t := s.Conf.ProxySettings.TLS
		if t.Name.IsZero() {
			t.Name = config.Text{Value: pass.Host, Pos: pass.Pos}
			if pass.Vars { // with variables, the whole proxy_pass value is the TLS server name; tlsconfig.Client strips any port
				t.Name = pass.URL
			}
		}
		o.TLS = &t
	}
	s.Dialer, err = connpool.NewSettings(&o)
	if err != nil {
		return err
	}
	for i, rate := range []config.Text{conf.UploadRate, conf.DownloadRate} {
		s.UploadDownloadRates[i], err = variable.CompileConfig(c.varTable, rate)
		if err != nil {
			return err
		}
	}
	for from, to := range map[*config.Text]**variable.Template{
		conf.MQTTConnect.ClientID: &s.MQTTClientID, conf.MQTTConnect.Username: &s.MQTTUsername, conf.MQTTConnect.Password: &s.MQTTPassword,
	} {
		if from == nil {
			continue
		}
		*to, err = variable.CompileConfig(c.varTable, *from)
		if err != nil {
			return err
		}
	}
	isUDP := slices.ContainsFunc(s.Conf.Listens, func(l config.Listen) bool { return l.UDP })
	if pass.Vars {
		c.g.recordProbeSettings(anyStreamUpstream, config.ProxyBind{}, isUDP)
		s.MayNeedDNSLookup = true
		s.ResolveTarget = c.streamTargetResolver(s.ProxyPassValue)
		return nil
	}
	target, err := c.compileProxyTarget(pass)
	if err != nil {
		return err
	}
	if s.DefaultLocation != nil { // nil for the health checks of an upstream block
		c.g.recordRoute(s.DefaultLocation.Stats, target.Stats.Name)
		c.g.recordProbeSettings(config.UpstreamKeyOf(config.InStream, target.Stats.Name), o.Bind, isUDP)
	}
	s.ResolveTarget = func(*request.Request) (*connpool.UpstreamTarget, int) { return &target.UpstreamTarget, 0 }
	return nil
}

// streamTargetResolver returns a function that resolves text, a stream proxy_pass value with variables, to an upstream
// or address for each session.
func (c *compiler) streamTargetResolver(text *variable.Template) func(*request.Request) (*connpool.UpstreamTarget, int) {
	resolve := c.targetResolver()
	return func(r *request.Request) (*connpool.UpstreamTarget, int) {
		written := text.Value(r)
		host, port, err := config.ParseAddress(string(written))
		if err != nil {
			r.Logf(errorlog.Error, "%v", err)
			return nil, 500
		}
		r.ProxyHost = []byte(config.UpstreamKeyOf(config.InStream, string(written)))
		target, status := resolve(r, host, port)
		if status != 0 {
			return nil, status
		}
		return &target.UpstreamTarget, 0
	}
}

// groupStreamByAddress groups stream servers by their listen addresses and sets up their names and certificates.
func (c *compiler) groupStreamByAddress(site *stream.Site, servers []*stream.Server) error {
	byKey := map[string]*stream.Address{}
	specIndex := map[string]int{}
	type serverAtAddress struct {
		*stream.Address
		*stream.Server
	}
	var all []serverAtAddress
	for _, s := range servers {
		for i := range s.Conf.Listens {
			l := &s.Conf.Listens[i]
			if c.skipsIPv6Listen(s.Conf, l) {
				continue
			}
			spec, err := c.listenSpec(l)
			if err != nil {
				return err
			}
			spec.DispatchWithoutData = true
			key := spec.Key()
			a := byKey[key]
			if a == nil {
				if slices.ContainsFunc(c.g.listenSpecs[:site.FirstListenIndex], func(o listen.AddressSpec) bool { return o.Key() == key }) {
					return l.Pos.Errorf("a duplicate listen %s: the address is already used in the http block", spec.Name())
				}
				a = &stream.Address{Name: []byte(spec.Name()), DefaultServer: s}
				byKey[key] = a
				specIndex[key] = len(c.g.listenSpecs)
				site.Addresses = append(site.Addresses, a)
				c.g.listenSpecs = append(c.g.listenSpecs, spec)
			} else if l.OptionsSet {
				c.g.listenSpecs[specIndex[key]] = spec
			}
			if l.DefaultServer {
				a.DefaultServer = s
			}
			a.TLS = a.TLS || l.SSL
			a.ProxyProtocol = a.ProxyProtocol || l.ProxyProtocol
			all = append(all, serverAtAddress{a, s})
		}
	}
	for i, a := range site.Addresses {
		a.OwnListener = c.g.OwnListeners.Add(&c.g.listenSpecs[site.FirstListenIndex+i], false)
	}
	for _, l := range all { // a second pass, because registering needs each address's default server
		if err := c.registerStreamServer(l.Address, l.Server); err != nil {
			return err
		}
	}
	return nil
}

// registerStreamServer adds a server's names to one of its addresses.
func (c *compiler) registerStreamServer(a *stream.Address, s *stream.Server) error {
	if a.Hosts == nil {
		a.Hosts = route.NewHostTable(a.DefaultServer)
	}
	for _, n := range s.Conf.Names {
		if _, err := a.Hosts.Add(c.varTable, n, s); err != nil {
			return err
		}
	}
	a.RecordClientHello = c.varTable.AnyVariableUsed("ssl_ciphers", "ssl_curves", "ssl_session_id", "ssl_server_cert_type")
	if a.TLS && s.TLS == nil {
		return c.compileTLS(&s.Server, &a.DefaultServer.Server)
	}
	return nil
}
