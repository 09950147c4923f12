package config

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// reuseSpecs returns copies of the named http specs for a stream context, where they have the same meaning and setters.
func reuseSpecs(in Context, from []directiveSpec, names string) (specs []directiveSpec) {
	for _, name := range ascii.Fields(names) {
		i := slices.IndexFunc(from, func(r directiveSpec) bool { return r.name == name })
		r := from[i]
		r.contexts = in
		specs = append(specs, r)
	}
	return specs
}

func streamDirectives() []directiveSpec {
	spec := func(name string, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: name, contexts: inStreamAll, args: a, set: set}
	}
	return concatSpecs(
		[]directiveSpec{
			{name: "stream", contexts: InMain, args: args0 | argsBlock, set: setStream},
			{name: "server", contexts: InStream, args: args0 | argsBlock, repeatable: true, set: setStreamServer},
			{name: "proxy_pass", contexts: InStreamServer, args: args1, set: setStreamProxyPass},
			{name: "return", contexts: InStreamServer, args: args1, set: setStreamReturn},
			{name: "pass", contexts: InStreamServer, args: args1, set: setStreamPassDirective},
			spec("proxy_protocol_timeout", args1, msec(func(s *scope) *time.Duration { return &s.stream.ProxyProtocolTimeout })),
			spec("ssl_handshake_timeout", args1, msec(func(s *scope) *time.Duration { return &s.stream.HandshakeTimeout })),
			spec("proxy_timeout", args1, msec(func(s *scope) *time.Duration { return &s.stream.Timeout })),
			spec("proxy_next_upstream", argsFlag, flag(func(s *scope) *bool { return &s.stream.Next })),
			spec("proxy_ssl", argsFlag, flag(func(s *scope) *bool { return &s.stream.SSL })),
			{name: "ssl_alpn", contexts: inStreamAll, args: argsMore1, repeatable: true, set: words(func(s *scope) *[]string { return &s.stream.ALPN })},
			{name: "proxy_ssl_alpn", contexts: inStreamAll, args: argsMore1, repeatable: true, set: words(func(s *scope) *[]string { return &s.stream.ProxyALPN })},
			spec("proxy_protocol", args1, setProxyProtocol),
			spec("proxy_half_close", argsFlag, flag(func(s *scope) *bool { return &s.stream.HalfClose })),
			spec("proxy_session_drop", argsFlag, flag(func(s *scope) *bool { return &s.stream.SessionDrop })),
			spec("ssl_preread", argsFlag, flag(func(s *scope) *bool { return &s.stream.SSLPreread })),
			spec("mqtt_preread", argsFlag, flag(func(s *scope) *bool { return &s.stream.MQTTPreread })),
			spec("mqtt", argsFlag, flag(func(s *scope) *bool { return &s.stream.MQTT })),
			spec("mqtt_buffers", args2, setMQTTBuffers),
			{name: "mqtt_rewrite_buffer_size", contexts: InStreamServer, args: args1, set: size(func(s *scope) *int64 { return &s.stream.MQTTRoom })},
			{name: "mqtt_set_connect", contexts: InStreamServer, args: args2, repeatable: true, set: setMQTTConnect},
			spec("preread_buffer_size", args1, size(func(s *scope) *int64 { return &s.stream.PrereadBufferSize })),
			spec("preread_timeout", args1, msec(func(s *scope) *time.Duration { return &s.stream.PrereadTimeout })),
			spec("health_check_timeout", args1, msec(func(s *scope) *time.Duration { return &s.stream.CheckTimeout })),
			spec("proxy_requests", args1, number(func(s *scope) *int { return &s.stream.Requests })),
			spec("proxy_responses", args1, number(func(s *scope) *int { return &s.stream.Responses })),
			spec("proxy_upload_rate", args1, sizeText(func(s *scope) *Text { return &s.stream.UploadRate })),
			spec("proxy_download_rate", args1, sizeText(func(s *scope) *Text { return &s.stream.DownloadRate })),
		},
		reuseSpecs(InStream, httpDirectives(), "upstream map num_map geo split_clients log_format"),
		reuseSpecs(InStream, geoIPDirectives(), "geoip2 geoip_country geoip_city geoip_org"),
		reuseSpecs(InStreamServer, httpDirectives(), "listen server_name"),
		reuseSpecs(InStreamServer, apiDirectives(), "status_zone"),
		reuseSpecs(InStreamServer, contentDirectives(), "set"),
		reuseSpecs(InStream, healthCheckDirectives(), "match"),
		reuseSpecs(InStream, keyvalDirectives(), "keyval keyval_zone"),
		reuseSpecs(InStreamServer, healthCheckDirectives(), "health_check"),
		reuseSpecs(InStream, limitDirectives(), "limit_conn_zone"),
		reuseSpecs(inStreamAll, limitDirectives(), "limit_conn limit_conn_log_level limit_conn_dry_run"),
		reuseSpecs(inStreamAll, contentDirectives(), "allow deny set_real_ip_from"),
		reuseSpecs(inStreamAll, requestDirectives(), "access_log resolver resolver_timeout"),
		reuseSpecs(inStreamAll, mainDirectives(), "error_log"),
		reuseSpecs(inStreamAll, proxyDirectives(), "proxy_connect_timeout proxy_next_upstream_tries proxy_next_upstream_timeout proxy_bind proxy_bind_dynamic proxy_socket_keepalive "+
			"proxy_ssl_certificate proxy_ssl_certificate_key proxy_ssl_password_file proxy_ssl_ciphers proxy_ssl_protocols proxy_ssl_name "+
			"proxy_ssl_server_name proxy_ssl_session_reuse proxy_ssl_trusted_certificate proxy_ssl_crl proxy_ssl_verify proxy_ssl_verify_depth"),
		reuseSpecs(inStreamAll, tlsDirectives(), "ssl_certificate ssl_certificate_key ssl_password_file ssl_protocols ssl_ciphers ssl_prefer_server_ciphers "+
			"ssl_ecdh_curve ssl_session_cache ssl_session_timeout ssl_session_tickets ssl_session_ticket_key ssl_client_certificate "+
			"ssl_trusted_certificate ssl_crl ssl_verify_client ssl_verify_depth ssl_reject_handshake"),
		reuseSpecs(inStreamAll, ocspDirectives(), "ssl_stapling ssl_stapling_file ssl_stapling_responder ssl_stapling_verify ssl_ocsp ssl_ocsp_responder ssl_ocsp_cache"),
		reuseSpecs(inStreamAll, sslCommandDirectives(), "ssl_conf_command proxy_ssl_conf_command"),
		reuseSpecs(InStreamUpstream, methodDirectives(), "least_conn hash random least_time"),
		reuseSpecs(InStreamUpstream, upstreamDirectives(), "server zone resolver resolver_timeout state"),
		streamIgnoredDirectives(),
		zoneSyncDirectives(),
		streamRefusedDirectives(),
	)
}

// streamIgnoredDirectives returns the stream directives that tune something weir does not have.
func streamIgnoredDirectives() []directiveSpec {
	return concatSpecs(
		reuseSpecs(InStream, ignoredDirectives(), "server_names_hash_bucket_size server_names_hash_max_size variables_hash_bucket_size "+
			"variables_hash_max_size map_hash_bucket_size map_hash_max_size"),
		reuseSpecs(inStreamAll, ignoredDirectives(), "open_log_file_cache tcp_nodelay ssl_certificate_cache ssl_certificate_compression ssl_dhparam "+
			"proxy_ssl_certificate_cache proxy_socket_rcvbuf proxy_socket_sndbuf"),
		specsForNames(directiveSpec{contexts: inStreamAll, args: args1, state: Ignored, set: validateSize,
			reason: "bytes pass through buffers of the kernel, or of as much as has come"},
			"proxy_buffer_size proxy_downstream_buffer proxy_upstream_buffer"), // the last two are obsolete names
	)
}

// zoneSyncDirectives returns the directives that NGINX Plus uses to synchronize zones between instances.
func zoneSyncDirectives() []directiveSpec {
	specsFor := func(in Context, a argSpec, repeatable bool, names string) []directiveSpec {
		return specsForNames(directiveSpec{contexts: in, args: a, state: Ignored, repeatable: repeatable, reason: `nodes that have a "cluster" block do this`}, names)
	}
	sync := specsFor(InStreamServer, args0, false, "zone_sync")
	sync[0].set = func(s *scope, _ *Directive) error {
		s.server.Stream.Sync = true
		return nil
	}
	return concatSpecs(
		sync,
		specsFor(InStreamServer, args1|args2, true, "zone_sync_server"),
		specsFor(inStreamAll, args2, false, "zone_sync_buffers"),
		specsFor(inStreamAll, argsMore1, false, "zone_sync_ssl_protocols"),
		specsFor(inStreamAll, args1, false, "zone_sync_connect_retry_interval zone_sync_connect_timeout zone_sync_interval zone_sync_recv_buffer_size "+
			"zone_sync_timeout zone_sync_ssl_certificate zone_sync_ssl_certificate_key zone_sync_ssl_ciphers zone_sync_ssl_crl "+
			"zone_sync_ssl_name zone_sync_ssl_password_file zone_sync_ssl_trusted_certificate zone_sync_ssl_verify_depth"),
		specsFor(inStreamAll, argsFlag, false, "zone_sync_ssl zone_sync_ssl_server_name zone_sync_ssl_verify"),
		specsFor(inStreamAll, args2, true, "zone_sync_ssl_conf_command"),
	)
}

func streamRefusedDirectives() []directiveSpec {
	specsFor := func(in Context, reason, names string) []directiveSpec {
		return specsForNames(directiveSpec{contexts: in, args: argsAny, state: Refused, reason: reason, repeatable: true}, names)
	}
	return concatSpecs(
		specsFor(inStreamAll, "keys of sessions are never written to files", "ssl_key_log proxy_ssl_key_log"),
		specsFor(inStreamAll, "names are not encrypted in the handshake", "ssl_ech_file"),
		specsFor(inStreamAll, "configuration does not run programs", streamNJSNames),
	)
}
