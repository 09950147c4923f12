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

// ownings are what http and stream each have of their own, though it is made by the same functions.
type ownings struct {
	in    config.Context // the block that is compiled
	table *variable.Table
	logs  *accesslog.Set
	zones limit.Zones // of limits
}

// openLogs makes ready what access_log of a block names.
func (c *compiler) openLogs(h *config.HTTP) *accesslog.Set {
	o := accesslog.Options{Outputs: c.b.options.Logs, Variables: c.table, Formats: h.LogFormats, Errors: c.b.options.Log, Prefix: c.g.conf.Prefix}
	if c.in != config.InStream { // a session has no root directory
		o.RootExists = rootExists
	}
	logs := accesslog.NewSet(o)
	c.g.logs = append(c.g.logs, logs)
	return logs
}

// stream compiles the stream block.
func (c *compiler) stream(h *config.HTTP) error {
	if h == nil {
		return nil
	}
	var before limit.Zones
	if old := c.b.current.Load(); old != nil {
		before = old.streamLimits
	}
	c.ownings = ownings{in: config.InStream, table: variable.NewTable(), zones: limit.NewZones(h.LimitZones, before)}
	c.g.streamLimits = c.zones
	request.AddSessionVariables(c.table, request.Env{Hostname: c.b.options.Hostname, PID: os.Getpid(), Version: c.b.options.Version})
	first, err := stream.NewPreread(c.table)
	if err := errors.Join(err, c.blocks(h)); err != nil {
		return err
	}
	c.logs = c.openLogs(h)
	if err := c.upstreams(h.Upstreams); err != nil {
		return err
	}
	servers := make([]*stream.Server, len(h.Servers))
	for i, s := range h.Servers {
		var err error
		servers[i], err = c.streamServer(s)
		c.fault(err)
	}
	if err := errors.Join(c.faults...); err != nil {
		return err
	}
	s := &stream.Site{Generation: c.g.Generation, First: len(c.g.specs), Preread: first}
	if err := c.streamAddresses(s, servers); err != nil {
		return err
	}
	s.Slots = c.table.Slots()
	if err := c.streamChecks(servers, s.Slots); err != nil {
		return err
	}
	c.g.streams = s
	c.remark(c.g.conf.StreamTexts)
	return nil
}

// streamServer compiles one server of stream.
func (c *compiler) streamServer(conf *config.Server) (*stream.Server, error) {
	s := &stream.Server{Server: site.Server{Conf: conf, Name: []byte(firstName(conf)), Zone: c.statusZone(conf.StatusZone, streamZones)}}
	own := &config.Location{Pos: conf.Pos, Settings: conf.Clone()}
	own.ProxySettings.IgnoreClientAbort = true // nobody looks after a client of which nothing is expected
	s.Own = &site.Location{Conf: own, Generation: c.g.Generation}
	var err error
	if s.Script, err = c.scriptOf(conf.Rewrite); err != nil {
		return nil, err
	}
	for _, step := range []func(*site.Location) error{c.logging, c.resolving} {
		if err := step(s.Own); err != nil {
			return nil, err
		}
	}
	if err := c.admitting(s); err != nil {
		return nil, err
	}
	if conf.Stream.Return != nil {
		s.Return, err = variable.CompileConfig(c.table, *conf.Stream.Return)
		return s, err
	}
	if conf.Stream.Pass != nil {
		to := *conf.Stream.Pass
		if to.Value, err = addressed(to.Value); err != nil {
			return nil, to.Pos.Errorf(`host not found in "%s" of the "pass" directive: %v`, conf.Stream.Pass.Value, err)
		}
		s.Pass, err = variable.CompileConfig(c.table, to)
		return s, err
	}
	if conf.Stream.Proxy == nil {
		return s, nil
	}
	return s, c.passing(s)
}

// addressed puts the address of a host in the place of its name, as in "localhost:80".
func addressed(to string) (string, error) {
	host, port, err := net.SplitHostPort(to)
	if _, bad := netip.ParseAddr(host); err != nil || bad == nil || strings.Contains(to, "$") || strings.HasPrefix(to, "unix:") {
		return to, nil
	}
	addrs, err := lookup(host)
	if err != nil {
		return "", err
	}
	first := max(0, slices.IndexFunc(addrs, netip.Addr.Is4)) // as nginx takes it
	return net.JoinHostPort(addrs[first].String(), port), nil
}

// admitting compiles which clients of a server of stream may go on.
func (c *compiler) admitting(s *stream.Server) (err error) {
	conf := s.Own.Conf
	if s.RealIP, err = access.NewRealIP(conf.RealIP, func(host string) ([]netip.Addr, error) { return lookup(host) }); err != nil {
		return err
	}
	if len(conf.AccessRules) > 0 {
		s.Access = access.NewSatisfy(conf.Settings, access.Compile(conf.AccessRules))
	}
	if len(conf.LimitConn) > 0 {
		s.Limit, err = limit.NewConnections(&conf.LimitSettings, c.table, c.zones)
	}
	return err
}

// passing compiles where the sessions of a server go to, and how.
func (c *compiler) passing(s *stream.Server) (err error) {
	conf, pass := &s.Conf.Stream, s.Conf.Stream.Proxy
	o := connect.Options{
		Table: c.table, Files: &c.files, ConfPrefix: c.g.conf.ConfPrefix, Bind: s.Conf.ProxySettings.Bind,
		Keepalive: s.Conf.ProxySettings.SocketKeepalive, Pos: pass.Pos, Relieve: c.b.relieve,
		Within: s.Conf.ProxySettings.ConnectTimeout,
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
	if s.Way, err = connect.NewSettings(&o); err != nil {
		return err
	}
	for i, rate := range []config.Text{conf.UploadRate, conf.DownloadRate} {
		if s.Rates[i], err = variable.CompileConfig(c.table, rate); err != nil {
			return err
		}
	}
	for from, to := range map[*config.Text]**variable.Text{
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
		s.Waits, s.Find = true, c.found(s.Destination)
		return nil
	}
	target, err := c.target(pass)
	if err != nil {
		return err
	}
	s.Find = func(*request.Request) (*connect.Target, int) { return &target.Target, 0 }
	return nil
}

// found finds the upstream or the address that variables name.
func (c *compiler) found(text *variable.Text) func(*request.Request) (*connect.Target, int) {
	resolve := c.resolver()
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

// streamAddresses groups the servers by the addresses they listen on, and makes their names and certificates ready.
func (c *compiler) streamAddresses(site *stream.Site, servers []*stream.Server) error {
	byKey := map[string]*stream.Address{}
	places := map[string]int{}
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
			spec, err := c.spec(l)
			if err != nil {
				return err
			}
			spec.Prompt = true
			key := spec.Key()
			a := byKey[key]
			if a == nil {
				if slices.ContainsFunc(c.g.specs[:site.First], func(o listen.Spec) bool { return o.Key() == key }) {
					return l.Pos.Errorf("a duplicate listen %s: a server of http has it", spec.Name())
				}
				a = &stream.Address{Name: []byte(spec.Name()), Default: s}
				byKey[key], places[key] = a, len(c.g.specs)
				site.Addresses = append(site.Addresses, a)
				c.g.specs = append(c.g.specs, spec)
			} else if l.OptionsSet {
				c.g.specs[places[key]] = spec
			}
			if l.DefaultServer {
				a.Default = s
			}
			a.TLS, a.ProxyProtocol = a.TLS || l.SSL, a.ProxyProtocol || l.ProxyProtocol
			all = append(all, listed{a, s})
		}
	}
	for _, l := range all { // now that the default of each address is known
		if err := c.streamNames(l.Address, l.Server); err != nil {
			return err
		}
	}
	return nil
}

// streamNames makes a server known on one of its addresses.
func (c *compiler) streamNames(a *stream.Address, s *stream.Server) error {
	if a.Hosts == nil {
		a.Hosts = route.NewHosts(a.Default)
	}
	for _, n := range s.Conf.Names {
		if _, err := a.Hosts.Add(c.table, n, s); err != nil {
			return err
		}
	}
	a.NotesHello = c.table.Used("ssl_ciphers", "ssl_curves", "ssl_session_id", "ssl_server_cert_type")
	if a.TLS && s.TLS == nil {
		return c.tlsServer(&s.Server, &a.Default.Server)
	}
	return nil
}
