package config

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// Like http, a stream block contains virtual servers, and it uses the same types and parsing functions. This file holds
// what is specific to TCP and UDP sessions. Only the Settings listed in streamDirectives apply to them.

// StreamSettings holds the settings that servers inherit from the stream block.
type StreamSettings struct {
	ProxyProtocolTimeout time.Duration // timeout for reading the client's PROXY protocol header
	HandshakeTimeout     time.Duration // ssl_handshake_timeout

	Timeout         time.Duration // proxy_timeout: the idle timeout
	NextUpstream    bool          // proxy_next_upstream
	SSL             bool          // proxy_ssl
	ProxyProtocol   int           // version of the PROXY header sent upstream; 0 disables it
	HalfClose       bool
	Requests        int      // proxy_requests: client datagrams per UDP session; 0 is unlimited
	Responses       int      // proxy_responses: datagrams expected for each client datagram; -1 is unlimited
	ALPN, ProxyALPN []string // protocols offered to clients and to upstream servers, respectively
	SessionDrop     bool     // close a session when its upstream server is removed or unhealthy

	SSLPreread        bool // inspect the TLS ClientHello, then forward it
	MQTTPreread       bool // inspect the MQTT CONNECT packet, then forward it
	PrereadBufferSize int64
	PrereadTimeout    time.Duration

	MQTT           bool  // mqtt on: clients speak MQTT, starting with a CONNECT packet
	MQTTBufferSize int64 // maximum size of the MQTT CONNECT packet; 0 uses nginx's default

	CheckTimeout time.Duration // health_check_timeout
	UploadRate   Text          // proxy_upload_rate, in bytes per second; 0 is unlimited
	DownloadRate Text
}

// StreamServer holds the fields specific to a stream server. Its `set` directives are in Server.Rewrite.
type StreamServer struct {
	StreamSettings

	// The session handler. Only the last one specified is set; the others are nil.
	Proxy  *ProxyPass
	Return *Text
	Pass   *Text // target of the pass directive: an address on which this process listens
	Sync   bool  // the server has zone_sync, which weir accepts and ignores

	HealthChecks []HealthCheck // active health checks of the upstream that Proxy names

	MQTTConnect MQTTConnect
}

// MQTTConnect holds the mqtt_set_connect overrides for a client's CONNECT packet. A nil field keeps the client's value.
type MQTTConnect struct{ ClientID, Username, Password *Text }

func defaultStreamSettings() StreamSettings {
	return StreamSettings{
		ProxyProtocolTimeout: 30 * time.Second, HandshakeTimeout: time.Minute, Timeout: 10 * time.Minute, NextUpstream: true, Responses: -1,
		UploadRate: Text{Value: "0"}, DownloadRate: Text{Value: "0"},
		PrereadBufferSize: 16 << 10, PrereadTimeout: 30 * time.Second, CheckTimeout: 5 * time.Second,
	}
}

// streamDirectives returns the directives of the stream block. Many are copies of the http specs with the same name.
func streamDirectives(http []directiveSpec) []directiveSpec {
	reuse := func(in Context, names string) (specs []directiveSpec) {
		for _, name := range ascii.Fields(names) {
			// Some directives, such as server and resolver, have a second http spec for upstream blocks. Copy that one
			// only if the target context is a stream upstream.
			r := http[slices.IndexFunc(http, func(r directiveSpec) bool {
				return r.name == name && (r.allowedContexts == InUpstream) == (in == InStreamUpstream)
			})]
			r.allowedContexts = in
			specs = append(specs, r)
		}
		return specs
	}
	return slices.Concat(streamSessionDirectives(), zoneSyncDirectives(),
		reuse(InStream, "upstream match log_format limit_conn_zone keyval keyval_zone map num_map geo split_clients "+
			"geoip2 geoip_country geoip_city geoip_org"),
		reuse(InStreamServer, "listen server_name status_zone set health_check"),
		reuse(InStreamUpstream, "server zone resolver resolver_timeout state least_conn hash random least_time outlier_detection health_check "+
			"retry_budget retry_avoid_failed failover expect_healthy"),
		reuse(inStreamAndServer, "allow deny set_real_ip_from limit_conn limit_conn_log_level limit_conn_dry_run "+
			"access_log error_log resolver resolver_timeout"),
		reuse(inStreamAndServer, "proxy_connect_timeout proxy_next_upstream_tries "+
			"proxy_next_upstream_timeout proxy_bind proxy_bind_dynamic proxy_socket_keepalive "+
			"proxy_ssl_certificate proxy_ssl_certificate_key proxy_ssl_password_file proxy_ssl_ciphers proxy_ssl_protocols proxy_ssl_name "+
			"proxy_ssl_server_name proxy_ssl_session_reuse proxy_ssl_trusted_certificate "+
			"proxy_ssl_crl proxy_ssl_verify proxy_ssl_verify_depth proxy_ssl_conf_command"),
		reuse(inStreamAndServer, "ssl_certificate ssl_certificate_key ssl_password_file ssl_protocols ssl_ciphers ssl_prefer_server_ciphers "+
			"ssl_ecdh_curve ssl_session_cache ssl_session_timeout ssl_session_tickets ssl_session_ticket_key ssl_client_certificate "+
			"ssl_trusted_certificate ssl_crl ssl_verify_client ssl_verify_depth ssl_reject_handshake ssl_conf_command"),
		reuse(inStreamAndServer, "ssl_stapling ssl_stapling_file ssl_stapling_responder ssl_stapling_verify ssl_ocsp ssl_ocsp_responder ssl_ocsp_cache"),

		// These directives are accepted but have no effect.
		reuse(InStream, "server_names_hash_bucket_size server_names_hash_max_size variables_hash_bucket_size "+
			"variables_hash_max_size map_hash_bucket_size map_hash_max_size"),
		reuse(inStreamAndServer, "open_log_file_cache tcp_nodelay ssl_certificate_cache ssl_certificate_compression ssl_dhparam "+
			"proxy_ssl_certificate_cache proxy_socket_rcvbuf proxy_socket_sndbuf"),
		ignoredSpecs(inStreamAndServer, args1, "stream data is relayed through kernel buffers or buffers that are sized automatically", validateSize,
			"proxy_buffer_size proxy_downstream_buffer proxy_upstream_buffer"), // proxy_downstream_buffer and proxy_upstream_buffer are obsolete names

		refusedSpecs(inStreamAndServer, reasonNoTLSKeyLog, "ssl_key_log proxy_ssl_key_log"),
		refusedSpecs(inStreamAndServer, reasonNoECH, "ssl_ech_file"),
		refusedSpecs(inStreamAndServer, reasonNoNJS, streamNJSDirectiveNames),
	)
}

// streamSessionDirectives returns the directives that exist only in stream, or mean something else there.
func streamSessionDirectives() []directiveSpec {
	spec := func(name string, a argSpec, set directiveSetter) directiveSpec {
		return directiveSpec{name: name, allowedContexts: inStreamAndServer, allowedArgs: a, apply: set}
	}
	return []directiveSpec{
		{name: "stream", allowedContexts: InMain, allowedArgs: args0 | argsBlock, apply: setStream},
		{name: "server", allowedContexts: InStream, allowedArgs: args0 | argsBlock, repeatable: true, apply: setStreamServer},
		{name: "proxy_pass", allowedContexts: InStreamServer, allowedArgs: args1, apply: setStreamProxyPass},
		{name: "return", allowedContexts: InStreamServer, allowedArgs: args1, apply: setStreamReturn},
		{name: "pass", allowedContexts: InStreamServer, allowedArgs: args1, apply: setStreamPassDirective},
		spec("proxy_protocol_timeout", args1, msecSetter(func(s *blockScope) *time.Duration { return &s.streamSettings.ProxyProtocolTimeout })),
		spec("ssl_handshake_timeout", args1, msecSetter(func(s *blockScope) *time.Duration { return &s.streamSettings.HandshakeTimeout })),
		spec("proxy_timeout", args1, msecSetter(func(s *blockScope) *time.Duration { return &s.streamSettings.Timeout })),
		spec("proxy_next_upstream", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.streamSettings.NextUpstream })),
		spec("proxy_ssl", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.streamSettings.SSL })),
		{
			name:            "ssl_alpn",
			allowedContexts: inStreamAndServer,
			allowedArgs:     args1OrMore,
			repeatable:      true,
			apply:           wordListSetter(func(s *blockScope) *[]string { return &s.streamSettings.ALPN }),
		},
		{
			name:            "proxy_ssl_alpn",
			allowedContexts: inStreamAndServer,
			allowedArgs:     args1OrMore,
			repeatable:      true,
			apply:           wordListSetter(func(s *blockScope) *[]string { return &s.streamSettings.ProxyALPN }),
		},
		spec("proxy_protocol", args1, enumSetter(func(s *blockScope) *int { return &s.streamSettings.ProxyProtocol },
			keywordValue[int]{"off", 0}, keywordValue[int]{"on", 1}, keywordValue[int]{"v2", 2})),
		spec("proxy_half_close", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.streamSettings.HalfClose })),
		spec("proxy_session_drop", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.streamSettings.SessionDrop })),
		spec("ssl_preread", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.streamSettings.SSLPreread })),
		spec("mqtt_preread", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.streamSettings.MQTTPreread })),
		spec("mqtt", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.streamSettings.MQTT })),
		spec("mqtt_buffers", args2, setMQTTBuffers),
		{
			name:            "mqtt_rewrite_buffer_size",
			allowedContexts: InStreamServer,
			allowedArgs:     args1,
			apply:           sizeSetter(func(s *blockScope) *int64 { return &s.streamSettings.MQTTBufferSize }),
		},
		{name: "mqtt_set_connect", allowedContexts: InStreamServer, allowedArgs: args2, repeatable: true, secret: credentialValue, apply: setMQTTConnect},
		spec("preread_buffer_size", args1, sizeSetter(func(s *blockScope) *int64 { return &s.streamSettings.PrereadBufferSize })),
		spec("preread_timeout", args1, msecSetter(func(s *blockScope) *time.Duration { return &s.streamSettings.PrereadTimeout })),
		spec("health_check_timeout", args1, msecSetter(func(s *blockScope) *time.Duration { return &s.streamSettings.CheckTimeout })),
		spec("proxy_requests", args1, numberSetter(func(s *blockScope) *int { return &s.streamSettings.Requests })),
		spec("proxy_responses", args1, numberSetter(func(s *blockScope) *int { return &s.streamSettings.Responses })),
		spec("proxy_upload_rate", args1, sizeTextSetter(func(s *blockScope) *Text { return &s.streamSettings.UploadRate })),
		spec("proxy_download_rate", args1, sizeTextSetter(func(s *blockScope) *Text { return &s.streamSettings.DownloadRate })),
	}
}

// setStream walks the stream block. Directives shared with http use the same fields and setters.
func setStream(s *blockScope, d *Directive) error {
	h := newHTTP(d.Pos, s.opts)
	h.Stream = defaultStreamSettings()
	h.AccessLogs = nil
	h.RealIP.Header = "proxy_protocol"
	c := s.childScope(d, InStream)
	c.httpBlock = h
	c.settings = &h.Settings
	c.protocols = &h.ProtocolSettings
	c.serverSettings = &h.ServerSettings
	c.streamSettings = &h.Stream
	s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, func() error {
		h.ErrorLogs = s.mainConfig.ErrorLogs
		s.cfg.Stream = h
		c.applyBlock(d.Block)
		return nil
	})
	return nil
}

// setStreamServer builds a stream server once the stream block's own settings are complete.
func setStreamServer(s *blockScope, d *Directive) error {
	s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, func() error {
		srv := &Server{Pos: d.Pos, ServerSettings: new(s.httpBlock.ServerSettings), Stream: &StreamServer{StreamSettings: s.httpBlock.Stream}}
		c := s.childScope(d, InStreamServer)
		c.server = srv
		c.serverSettings = srv.ServerSettings
		c.streamSettings = &srv.Stream.StreamSettings
		parsedOK := c.applyInheritingBlock(d.Block, &srv.Settings, &srv.ProtocolSettings)
		if len(srv.Names) == 0 {
			srv.Names = []ServerName{{}}
		}
		switch {
		case !parsedOK:
		case !c.seenDirectives["listen"]:
			return d.Pos.Errorf(`no "listen" is defined for server`)
		case srv.Stream.Sync: // omit a server that has zone_sync: weir synchronizes zones through the cluster and needs no listener for it
			return nil
		case srv.Stream.Proxy == nil && srv.Stream.Return == nil && srv.Stream.Pass == nil && !c.isStreamHandlerOptional():
			return d.Pos.Errorf("no handler for server")
		}
		s.httpBlock.Servers = append(s.httpBlock.Servers, srv)
		return nil
	})
	return nil
}

// isStreamHandlerOptional reports whether a stream server may omit proxy_pass, return and pass. It may if it takes part
// in selecting a server by name, or exists to reject clients. Sessions that such a server does not reject end with
// status 500.
func (s *blockScope) isStreamHandlerOptional() bool {
	srv := s.server
	return srv.servesTLS() || srv.TLS.RejectHandshake || srv.Stream.SSLPreread || len(srv.AccessRules) > 0 || s.seenDirectives["server_name"]
}

// setStreamProxyPass parses proxy_pass in a stream server.
func setStreamProxyPass(s *blockScope, d *Directive) error {
	p := &ProxyPass{Pos: d.Pos, URL: d.argText(0), TLS: true} // checkStreamProxyPass later replaces TLS with the value of proxy_ssl
	s.server.Stream.Proxy = p
	s.server.Stream.Return = nil
	s.server.Stream.Pass = nil
	if hasVars(p.URL.Value) {
		p.Vars = true
		return nil
	}
	return p.setAddress(d, p.URL.Value)
}

func setStreamReturn(s *blockScope, d *Directive) error {
	text := d.argText(0)
	s.server.Stream.Proxy = nil
	s.server.Stream.Return = &text
	s.server.Stream.Pass = nil
	return nil
}

// setStreamPassDirective parses the "pass" directive, which hands a client connection to the http or stream server that
// listens on the given address.
func setStreamPassDirective(s *blockScope, d *Directive) error {
	to := d.argText(0)
	if !hasVars(to.Value) {
		hp, errMsg := parseHostPort(to.Value, 0, false)
		if errMsg == "" && hp.unixPath == "" && !hp.portSet {
			errMsg = "no port"
		}
		if errMsg != "" {
			return d.Pos.Errorf(`%s in "%s" of the "pass" directive`, errMsg, to.Value)
		}
	}
	s.server.Stream.Proxy = nil
	s.server.Stream.Return = nil
	s.server.Stream.Pass = &to
	return nil
}

// setMQTTBuffers parses a buffer count and size, which limit the size of an MQTT client's first packet.
func setMQTTBuffers(s *blockScope, d *Directive) error {
	var b Buffers
	err := buffersSetter(func(*blockScope) *Buffers { return &b })(s, d)
	s.streamSettings.MQTTBufferSize = saturatingMul(int64(b.Number), b.Size)
	return err
}

func setMQTTConnect(s *blockScope, d *Directive) error {
	c := &s.server.Stream.MQTTConnect
	value := d.argText(1)
	field := map[string]**Text{"clientid": &c.ClientID, "username": &c.Username, "password": &c.Password}[d.Args[0]]
	if field == nil {
		return d.Pos.Errorf(`unknown field %q in "mqtt_set_connect" directive, it must be "clientid", "username" or "password"`, d.Args[0])
	}
	*field = &value
	return nil
}

// checkStream runs the checks that need the complete stream block.
func (b *builder) checkStream(h *HTTP) {
	b.checkServers(h)
	for _, srv := range h.Servers {
		b.addError(b.checkStreamProxyPass(h, srv))
	}
	if b.cfg.HTTP == nil {
		return
	}
	for _, u := range h.Upstreams {
		if other := b.findUpstream(string(u.Key())); other != nil {
			b.addError(other.Pos.Errorf(`http upstream "%s" conflicts with the internal name of stream upstream "%s", rename one of them`, other.Name, u.Name))
		}
	}
	for _, z := range h.KeyvalZones {
		if findDeclared[KeyvalZone](b, b.cfg.HTTP, "keyval_zone", z.Name) != nil {
			b.addError(z.Pos.Errorf(zoneConflictFormat, z.Name))
		}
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
		if err := b.checkStreamHealthCheck(h, p, &srv.Stream.HealthChecks[i]); err != nil {
			return err
		}
	}
	p.TLS = srv.Stream.SSL
	if !p.TLS {
		return nil
	}
	if len(srv.ProxySettings.TLS.Commands) > 0 {
		srv.ProxySettings = new(*srv.ProxySettings)
	}
	if err := srv.ProxySettings.TLS.applySSLConfCommands(); err != nil {
		return err
	}
	return checkProxyTLS(&srv.ProxySettings.TLS, p)
}

// zoneSyncDirectives returns the directives that NGINX Plus uses to synchronize zones between instances.
func zoneSyncDirectives() []directiveSpec {
	specsFor := func(in Context, a argSpec, repeatable bool, names string) []directiveSpec {
		return specsForNames(directiveSpec{
			allowedContexts: in,
			allowedArgs:     a,
			supportLevel:    Ignored,
			repeatable:      repeatable,
			supportNote:     `weir synchronizes zones between the nodes of a cluster; configure a "cluster" block instead`,
		}, names)
	}
	sync := specsFor(InStreamServer, args0, false, "zone_sync")
	sync[0].apply = func(s *blockScope, _ *Directive) error {
		s.server.Stream.Sync = true
		return nil
	}
	return slices.Concat(
		sync,
		specsFor(InStreamServer, args1|args2, true, "zone_sync_server"),
		specsFor(inStreamAndServer, args2, false, "zone_sync_buffers"),
		specsFor(inStreamAndServer, args1OrMore, false, "zone_sync_ssl_protocols"),
		specsFor(inStreamAndServer, args1, false, "zone_sync_connect_retry_interval zone_sync_connect_timeout zone_sync_interval zone_sync_recv_buffer_size "+
			"zone_sync_timeout zone_sync_ssl_certificate zone_sync_ssl_certificate_key zone_sync_ssl_ciphers zone_sync_ssl_crl "+
			"zone_sync_ssl_name zone_sync_ssl_password_file zone_sync_ssl_trusted_certificate zone_sync_ssl_verify_depth"),
		specsFor(inStreamAndServer, argsFlag, false, "zone_sync_ssl zone_sync_ssl_server_name zone_sync_ssl_verify"),
		specsFor(inStreamAndServer, args2, true, "zone_sync_ssl_conf_command"),
	)
}

// HasZoneSync reports whether a stream server has the zone_sync directive. Such a server opens no port and is omitted
// from Config, so the directive is looked up in c.Notes.
func (c *Config) HasZoneSync() bool {
	return slices.ContainsFunc(c.Notes, func(n Note) bool { return n.Directive == "zone_sync" })
}
