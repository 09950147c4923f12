package config

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/config/ascii"
)

// alike gives directives of http a place in stream: they mean the same there and are read by the same functions.
func alike(in Context, from []row, names string) (rows []row) {
	for _, name := range ascii.Fields(names) {
		i := slices.IndexFunc(from, func(r row) bool { return r.name == name })
		r := from[i]
		r.in = in
		rows = append(rows, r)
	}
	return rows
}

// streamRows are the directives of stream.
func streamRows() []row {
	own := func(name string, a args, set setter) row { return row{name: name, in: inStreamAll, args: a, set: set} }
	return join(
		[]row{
			{name: "stream", in: InMain, args: args0 | argsBlock, set: setStream},
			{name: "server", in: InStream, args: args0 | argsBlock, many: true, set: setStreamServer},
			{name: "proxy_pass", in: InStreamServer, args: args1, set: setStreamPass},
			{name: "return", in: InStreamServer, args: args1, set: setStreamReturn},
			{name: "pass", in: InStreamServer, args: args1, set: setStreamPassOn},
			own("proxy_protocol_timeout", args1, msec(func(s *scope) *time.Duration { return &s.stream.ProxyProtocolTimeout })),
			own("ssl_handshake_timeout", args1, msec(func(s *scope) *time.Duration { return &s.stream.HandshakeTimeout })),
			own("proxy_timeout", args1, msec(func(s *scope) *time.Duration { return &s.stream.Timeout })),
			own("proxy_next_upstream", argsFlag, flag(func(s *scope) *bool { return &s.stream.Next })),
			own("proxy_ssl", argsFlag, flag(func(s *scope) *bool { return &s.stream.SSL })),
			{name: "ssl_alpn", in: inStreamAll, args: argsMore1, many: true, set: words(func(s *scope) *[]string { return &s.stream.ALPN })},
			{name: "proxy_ssl_alpn", in: inStreamAll, args: argsMore1, many: true, set: words(func(s *scope) *[]string { return &s.stream.ProxyALPN })},
			own("proxy_protocol", args1, setProxyProtocol),
			own("proxy_half_close", argsFlag, flag(func(s *scope) *bool { return &s.stream.HalfClose })),
			own("proxy_session_drop", argsFlag, flag(func(s *scope) *bool { return &s.stream.SessionDrop })),
			own("ssl_preread", argsFlag, flag(func(s *scope) *bool { return &s.stream.SSLPreread })),
			own("mqtt_preread", argsFlag, flag(func(s *scope) *bool { return &s.stream.MQTTPreread })),
			own("mqtt", argsFlag, flag(func(s *scope) *bool { return &s.stream.MQTT })),
			own("mqtt_buffers", args2, setMQTTBuffers),
			{name: "mqtt_rewrite_buffer_size", in: InStreamServer, args: args1, set: size(func(s *scope) *int64 { return &s.stream.MQTTRoom })},
			{name: "mqtt_set_connect", in: InStreamServer, args: args2, many: true, set: setMQTTConnect},
			own("preread_buffer_size", args1, size(func(s *scope) *int64 { return &s.stream.PrereadBufferSize })),
			own("preread_timeout", args1, msec(func(s *scope) *time.Duration { return &s.stream.PrereadTimeout })),
			own("health_check_timeout", args1, msec(func(s *scope) *time.Duration { return &s.stream.CheckTimeout })),
			own("proxy_requests", args1, number(func(s *scope) *int { return &s.stream.Requests })),
			own("proxy_responses", args1, number(func(s *scope) *int { return &s.stream.Responses })),
			own("proxy_upload_rate", args1, sizeText(func(s *scope) *Text { return &s.stream.UploadRate })),
			own("proxy_download_rate", args1, sizeText(func(s *scope) *Text { return &s.stream.DownloadRate })),
		},
		alike(InStream, httpRows(), "upstream map num_map geo split_clients log_format"),
		alike(InStream, geoIPRows(), "geoip2 geoip_country geoip_city geoip_org"),
		alike(InStreamServer, httpRows(), "listen server_name"),
		alike(InStreamServer, apiRows(), "status_zone"),
		alike(InStreamServer, contentRows(), "set"),
		alike(InStream, healthRows(), "match"),
		alike(InStream, keyvalRows(), "keyval keyval_zone"),
		alike(InStreamServer, healthRows(), "health_check"),
		alike(InStream, limitRows(), "limit_conn_zone"),
		alike(inStreamAll, limitRows(), "limit_conn limit_conn_log_level limit_conn_dry_run"),
		alike(inStreamAll, contentRows(), "allow deny set_real_ip_from"),
		alike(inStreamAll, requestRows(), "access_log resolver resolver_timeout"),
		alike(inStreamAll, mainRows(), "error_log"),
		alike(inStreamAll, proxyRows(), "proxy_connect_timeout proxy_next_upstream_tries proxy_next_upstream_timeout proxy_bind proxy_bind_dynamic proxy_socket_keepalive "+
			"proxy_ssl_certificate proxy_ssl_certificate_key proxy_ssl_password_file proxy_ssl_ciphers proxy_ssl_protocols proxy_ssl_name "+
			"proxy_ssl_server_name proxy_ssl_session_reuse proxy_ssl_trusted_certificate proxy_ssl_crl proxy_ssl_verify proxy_ssl_verify_depth"),
		alike(inStreamAll, tlsRows(), "ssl_certificate ssl_certificate_key ssl_password_file ssl_protocols ssl_ciphers ssl_prefer_server_ciphers "+
			"ssl_ecdh_curve ssl_session_cache ssl_session_timeout ssl_session_tickets ssl_session_ticket_key ssl_client_certificate "+
			"ssl_trusted_certificate ssl_crl ssl_verify_client ssl_verify_depth ssl_reject_handshake"),
		alike(inStreamAll, ocspRows(), "ssl_stapling ssl_stapling_file ssl_stapling_responder ssl_stapling_verify ssl_ocsp ssl_ocsp_responder ssl_ocsp_cache"),
		alike(inStreamAll, sslCommandRows(), "ssl_conf_command proxy_ssl_conf_command"),
		alike(InStreamUpstream, methodRows(), "least_conn hash random least_time"),
		alike(InStreamUpstream, upstreamRows(), "server zone resolver resolver_timeout state"),
		streamMeaninglessRows(),
		zoneSyncRows(),
		streamRefusedRows(),
	)
}

// streamMeaninglessRows are directives whose subject weir does not have.
func streamMeaninglessRows() []row {
	return join(
		alike(InStream, meaninglessRows(), "server_names_hash_bucket_size server_names_hash_max_size variables_hash_bucket_size "+
			"variables_hash_max_size map_hash_bucket_size map_hash_max_size"),
		alike(inStreamAll, meaninglessRows(), "open_log_file_cache tcp_nodelay ssl_certificate_cache ssl_certificate_compression ssl_dhparam "+
			"proxy_ssl_certificate_cache proxy_socket_rcvbuf proxy_socket_sndbuf"),
		rowsOf(row{in: inStreamAll, args: args1, state: Meaningless, set: isSize,
			why: "bytes pass through buffers of the kernel, or of as much as has come"},
			"proxy_buffer_size proxy_downstream_buffer proxy_upstream_buffer"), // the last two are former names
	)
}

// zoneSyncRows are the directives by which instances of NGINX Plus tell each other what is in their zones.
func zoneSyncRows() []row {
	no := func(in Context, a args, many bool, names string) []row {
		return rowsOf(row{in: in, args: a, state: Meaningless, many: many, why: `nodes that have a "cluster" block do this`}, names)
	}
	sync := no(InStreamServer, args0, false, "zone_sync")
	sync[0].set = func(s *scope, _ *Directive) error {
		s.server.Stream.Sync = true
		return nil
	}
	return join(
		sync,
		no(InStreamServer, args1|args2, true, "zone_sync_server"),
		no(inStreamAll, args2, false, "zone_sync_buffers"),
		no(inStreamAll, argsMore1, false, "zone_sync_ssl_protocols"),
		no(inStreamAll, args1, false, "zone_sync_connect_retry_interval zone_sync_connect_timeout zone_sync_interval zone_sync_recv_buffer_size "+
			"zone_sync_timeout zone_sync_ssl_certificate zone_sync_ssl_certificate_key zone_sync_ssl_ciphers zone_sync_ssl_crl "+
			"zone_sync_ssl_name zone_sync_ssl_password_file zone_sync_ssl_trusted_certificate zone_sync_ssl_verify_depth"),
		no(inStreamAll, argsFlag, false, "zone_sync_ssl zone_sync_ssl_server_name zone_sync_ssl_verify"),
		no(inStreamAll, args2, true, "zone_sync_ssl_conf_command"),
	)
}

func streamRefusedRows() []row {
	no := func(in Context, why, names string) []row {
		return rowsOf(row{in: in, args: argsAny, state: Refused, why: why, many: true}, names)
	}
	return join(
		no(inStreamAll, "keys of sessions are never written to files", "ssl_key_log proxy_ssl_key_log"),
		no(inStreamAll, "names are not encrypted in the handshake", "ssl_ech_file"),
		no(inStreamAll, "configuration does not run programs", streamScriptNames),
	)
}
