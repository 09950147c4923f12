package config

// setStream walks the stream block. Directives shared with http use the same fields and setters.
func setStream(s *scope, d *Directive) error {
	h := &HTTP{Pos: d.Pos, Settings: defaultSettings(s.opts), ServerSettings: defaultServerSettings(), Stream: defaultStreamSettings()}
	h.AccessLogs = nil
	h.RealIP.Header = "proxy_protocol"
	c := s.child(d, InStream)
	c.http, c.settings, c.serverSettings, c.stream = h, &h.Settings, &h.ServerSettings, &h.Stream
	s.deferred = append(s.deferred, func() error {
		h.ErrorLogs = s.main.ErrorLogs
		s.cfg.Stream = h
		c.walk(d.Block)
		return nil
	})
	return nil
}

// setStreamServer builds a stream server once the stream block's own settings are complete.
func setStreamServer(s *scope, d *Directive) error {
	s.deferred = append(s.deferred, func() error {
		srv := &Server{Pos: d.Pos, ServerSettings: s.http.ServerSettings, Stream: StreamServer{StreamSettings: s.http.Stream}}
		c := s.child(d, InStreamServer)
		c.server, c.serverSettings, c.stream = srv, &srv.ServerSettings, &srv.Stream.StreamSettings
		parsedOK := c.walkInheriting(d.Block, &srv.Settings, &s.http.Settings)
		if len(srv.Names) == 0 {
			srv.Names = []ServerName{{}}
		}
		switch {
		case !parsedOK:
		case !c.seen["listen"]:
			return d.Pos.Errorf(`no "listen" is defined for server`)
		case srv.Stream.Sync: // the cluster synchronizes zones itself, so no port is needed
			return nil
		case srv.Stream.Proxy == nil && srv.Stream.Return == nil && srv.Stream.Pass == nil && !c.mayLackHandler():
			return d.Pos.Errorf("no handler for server")
		}
		s.http.Servers = append(s.http.Servers, srv)
		return nil
	})
	return nil
}

// mayLackHandler reports whether a stream server is useful without proxy_pass, return or pass, because it selects other
// servers by name or rejects clients. Sessions that it admits end with status 500.
func (s *scope) mayLackHandler() bool {
	srv := s.server
	return srv.servesTLS() || srv.TLS.RejectHandshake || srv.Stream.SSLPreread || len(srv.AccessRules) > 0 || s.seen["server_name"]
}

// setStreamProxyPass parses proxy_pass in a stream server.
func setStreamProxyPass(s *scope, d *Directive) error {
	p := &ProxyPass{Pos: d.Pos, URL: d.text(0), TLS: true} // TLS is set from proxy_ssl later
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

// setStreamPassDirective parses pass, which hands the session to an http or stream server at the given address.
func setStreamPassDirective(s *scope, d *Directive) error {
	to := d.text(0)
	if !hasVars(to.Value) {
		hp, errMsg := parseHostPort(to.Value, 0, false)
		if errMsg == "" && hp.unix == "" && !hp.portSet {
			errMsg = "no port"
		}
		if errMsg != "" {
			return d.Pos.Errorf(`%s in "%s" of the "pass" directive`, errMsg, to.Value)
		}
	}
	s.server.Stream.Proxy, s.server.Stream.Return, s.server.Stream.Pass = nil, nil, &to
	return nil
}

// setProxyProtocol parses "on", "off" and, as in NGINX Plus, "v2".
func setProxyProtocol(s *scope, d *Directive) error {
	return enum(func(s *scope) *int { return &s.stream.ProxyProtocol }, keyword[int]{"off", 0}, keyword[int]{"on", 1}, keyword[int]{"v2", 2})(s, d)
}

// setMQTTBuffers parses a buffer count and size, which limit the size of a client's first packet.
func setMQTTBuffers(s *scope, d *Directive) error {
	n, ok := parseNumber(d.Args[0])
	each, sizeOK := parseSize(d.Args[1])
	if !ok || !sizeOK || n == 0 || each == 0 {
		return directiveError(d, "invalid value")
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

// checkStream runs the checks that need the complete stream block.
func (b *builder) checkStream(h *HTTP) {
	for _, a := range b.listenAddresses(h) {
		b.checkNames(a)
		if a.ssl {
			b.addError(a.checkCertificates())
		}
	}
	for _, u := range h.Upstreams {
		b.addError(h.checkResolve(u))
		if b.cfg.HTTP == nil {
			continue
		}
		if other := b.findUpstream(string(u.Key())); other != nil {
			b.addError(other.Pos.Errorf(`upstream "%s" has the name by which upstream "%s" of stream is known; rename one of them`, other.Name, u.Name))
		}
	}
	for _, z := range h.KeyvalZones {
		if b.cfg.HTTP != nil && findDeclared[KeyvalZone](b, b.cfg.HTTP, "keyval_zone", z.Name) != nil {
			b.addError(z.Pos.Errorf(zoneConflictFormat, z.Name))
		}
	}
	for _, srv := range h.Servers {
		if srv.servesTLS() {
			b.addError(srv.TLS.applyCommands())
		}
		b.addError(checkTLS(srv))
		b.addError(b.checkStreamProxyPass(h, srv))
	}
}

// checkStreamProxyPass rejects an address that has no port and is not an upstream name, and incomplete TLS settings.
func (b *builder) checkStreamProxyPass(h *HTTP, srv *Server) error {
	p := srv.Stream.Proxy
	if p == nil {
		if list := srv.Stream.HealthChecks; len(list) > 0 && srv.Stream.Return == nil && srv.Stream.Pass == nil {
			return list[0].Pos.Errorf(`"health_check" requires "proxy_pass" without variables in the same server`)
		}
		return nil
	}
	if !p.Vars && p.Unix == "" && !p.PortSet && findDeclared[Upstream](b, h, "upstream", p.Host) == nil {
		return p.Pos.Errorf(`no port in upstream "%s"`, p.Host)
	}
	for i := range srv.Stream.HealthChecks {
		if err := b.checkStreamHealthCheck(h, srv, &srv.Stream.HealthChecks[i]); err != nil {
			return err
		}
	}
	if p.TLS = srv.Stream.SSL; !p.TLS {
		return nil
	}
	if len(srv.ProxySettings.TLS.Commands) > 0 {
		srv.Settings = srv.Clone()
	}
	if err := srv.ProxySettings.TLS.applyCommands(); err != nil {
		return err
	}
	return checkProxyTLS(&srv.ProxySettings.TLS, p)
}

// checkStreamHealthCheck resolves the match block of a health_check and checks that its server and upstream support it.
func (b *builder) checkStreamHealthCheck(h *HTTP, srv *Server, c *HealthCheck) error {
	if c.MatchName != "" {
		if c.Match = findDeclared[Match](b, h, "match", c.MatchName); c.Match == nil {
			return c.Pos.Errorf(`unknown match "%s"`, c.MatchName)
		}
	}
	u := findDeclared[Upstream](b, h, "upstream", srv.Stream.Proxy.Host)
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
