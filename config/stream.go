package config

// setStream walks the stream block. What is written in it alike in http is read into the same places, by the same functions.
func setStream(s *scope, d *Directive) error {
	h := &HTTP{Pos: d.Pos, Settings: defaultSettings(s.opts), ServerSettings: defaultServerSettings(), Stream: defaultStreamSettings()}
	h.AccessLogs = nil
	h.RealIP.Header = "proxy_protocol"
	c := s.child(d, InStream)
	c.http, c.settings, c.shared, c.stream = h, &h.Settings, &h.ServerSettings, &h.Stream
	s.after = append(s.after, func() error {
		h.ErrorLogs = s.main.ErrorLogs
		s.cfg.Stream = h
		c.walk(d.Block)
		return nil
	})
	return nil
}

// setStreamServer builds a server of stream once the block's own settings are complete.
func setStreamServer(s *scope, d *Directive) error {
	s.after = append(s.after, func() error {
		srv := &Server{Pos: d.Pos, ServerSettings: s.http.ServerSettings, Stream: StreamServer{StreamSettings: s.http.Stream}}
		c := s.child(d, InStreamServer)
		c.server, c.shared, c.stream = srv, &srv.ServerSettings, &srv.Stream.StreamSettings
		whole := c.walkInheriting(d.Block, &srv.Settings, &s.http.Settings)
		if len(srv.Names) == 0 {
			srv.Names = []ServerName{{}}
		}
		switch {
		case !whole:
		case !c.seen["listen"]:
			return d.Pos.Errorf(`no "listen" is defined for server`)
		case srv.Stream.Sync: // nodes have other ways to tell each other, so that no port is needed
			return nil
		case srv.Stream.Proxy == nil && srv.Stream.Return == nil && srv.Stream.Pass == nil && !c.mayLackHandler():
			return d.Pos.Errorf("no handler for server")
		}
		s.http.Servers = append(s.http.Servers, srv)
		return nil
	})
	return nil
}

// mayLackHandler reports whether a stream server has a purpose without proxy_pass, return or pass: it selects other servers by
// name, or turns clients away. Sessions that it admits end with 500.
func (s *scope) mayLackHandler() bool {
	srv := s.server
	return srv.servesTLS() || srv.TLS.RejectHandshake || srv.Stream.SSLPreread || len(srv.AccessRules) > 0 || s.seen["server_name"]
}

// setStreamPass reads where sessions are passed to.
func setStreamPass(s *scope, d *Directive) error {
	p := &ProxyPass{Pos: d.Pos, URL: d.text(0), TLS: true} // with TLS as far as proxy_ssl says
	s.server.Stream.Proxy, s.server.Stream.Return, s.server.Stream.Pass = p, nil, nil
	if hasVars(p.URL.Value) {
		p.Vars = true
		return nil
	}
	return p.setAddress(d, p.URL.Value)
}

func setStreamReturn(s *scope, d *Directive) error {
	text := d.text(0)
	s.server.Stream.Proxy, s.server.Stream.Return, s.server.Stream.Pass = nil, &text, nil
	return nil
}

// setStreamPassOn reads the address of a server of http or of stream that takes over.
func setStreamPassOn(s *scope, d *Directive) error {
	to := d.text(0)
	if !hasVars(to.Value) {
		hp, bad := parseHostPort(to.Value, 0, false)
		if bad == "" && hp.unix == "" && !hp.portSet {
			bad = "no port"
		}
		if bad != "" {
			return d.Pos.Errorf(`%s in "%s" of the "pass" directive`, bad, to.Value)
		}
	}
	s.server.Stream.Proxy, s.server.Stream.Return, s.server.Stream.Pass = nil, nil, &to
	return nil
}

// setProxyProtocol reads "on", "off" and, as in NGINX Plus, "v2".
func setProxyProtocol(s *scope, d *Directive) error {
	return enum(func(s *scope) *int { return &s.stream.ProxyProtocol }, word[int]{"off", 0}, word[int]{"on", 1}, word[int]{"v2", 2})(s, d)
}

// setMQTTBuffers reads how much of a client's first packet is kept: a number of buffers, and the size of one.
func setMQTTBuffers(s *scope, d *Directive) error {
	n, ok := parseNumber(d.Args[0])
	each, right := parseSize(d.Args[1])
	if !ok || !right || n == 0 || each == 0 {
		return fail(d, "invalid value")
	}
	s.stream.MQTTRoom = int64(n) * each
	return nil
}

func setMQTTConnect(s *scope, d *Directive) error {
	c, value := &s.server.Stream.MQTTConnect, d.text(1)
	field := map[string]**Text{"clientid": &c.ClientID, "username": &c.Username, "password": &c.Password}[d.Args[0]]
	if field == nil {
		return d.Pos.Errorf(`unknown field %q of "mqtt_set_connect": there are clientid, username and password`, d.Args[0])
	}
	*field = &value
	return nil
}

// checkStream applies the rules that only the whole stream block can show.
func (b *builder) checkStream(h *HTTP) {
	for _, a := range b.addresses(h) {
		b.checkNames(a)
		if a.ssl {
			b.fault(a.checkCertificates())
		}
	}
	for _, u := range h.Upstreams {
		b.fault(h.checkResolve(u))
		if b.cfg.HTTP == nil {
			continue
		}
		if other := b.findUpstream(string(u.Key())); other != nil {
			b.fault(other.Pos.Errorf(`upstream "%s" has the name by which upstream "%s" of stream is known; rename one of them`, other.Name, u.Name))
		}
	}
	for _, z := range h.KeyvalZones {
		if b.cfg.HTTP != nil && declared[KeyvalZone](b, b.cfg.HTTP, "keyval_zone", z.Name) != nil {
			b.fault(z.Pos.Errorf(usedOtherwise, z.Name))
		}
	}
	for _, srv := range h.Servers {
		if srv.servesTLS() {
			b.fault(srv.TLS.command())
		}
		b.fault(checkTLS(srv))
		b.fault(b.checkStreamPass(h, srv))
	}
}

// checkStreamPass refuses addresses without a port that are no upstream's, and TLS settings that are not complete.
func (b *builder) checkStreamPass(h *HTTP, srv *Server) error {
	p := srv.Stream.Proxy
	if p == nil {
		if list := srv.Stream.HealthChecks; len(list) > 0 && srv.Stream.Return == nil && srv.Stream.Pass == nil {
			return list[0].Pos.Errorf(`"health_check" requires "proxy_pass" without variables in the same server`)
		}
		return nil
	}
	if !p.Vars && p.Unix == "" && !p.PortSet && declared[Upstream](b, h, "upstream", p.Host) == nil {
		return p.Pos.Errorf(`no port in upstream "%s"`, p.Host)
	}
	for i := range srv.Stream.HealthChecks {
		if err := b.checkSessionHealth(h, srv, &srv.Stream.HealthChecks[i]); err != nil {
			return err
		}
	}
	if p.TLS = srv.Stream.SSL; !p.TLS {
		return nil
	}
	if len(srv.ProxySettings.TLS.Commands) > 0 {
		srv.Settings = srv.Clone()
	}
	if err := srv.ProxySettings.TLS.command(); err != nil {
		return err
	}
	return checkProxyTLS(&srv.ProxySettings.TLS, p)
}

// checkSessionHealth applies what health_check asks of what is around it.
func (b *builder) checkSessionHealth(h *HTTP, srv *Server, c *HealthCheck) error {
	if c.MatchName != "" {
		if c.Match = declared[Match](b, h, "match", c.MatchName); c.Match == nil {
			return c.Pos.Errorf(`unknown match "%s"`, c.MatchName)
		}
	}
	u := declared[Upstream](b, h, "upstream", srv.Stream.Proxy.Host)
	switch {
	case srv.Stream.Proxy.Vars:
		return c.Pos.Errorf(`"health_check" requires "proxy_pass" without variables in the same server`)
	case u == nil:
		return c.Pos.Errorf(`"health_check" requires an upstream block, "%s" is none`, srv.Stream.Proxy.URL.Value)
	case u.Zone == "":
		return c.Pos.Errorf(`health checks require upstream "%s" to be in shared memory`, u.Name)
	}
	u.CheckFirst = u.CheckFirst || c.Mandatory
	return nil
}
