package config

import "time"

// proxySettingsFunc returns a scope's settings for one directive family, such as proxy_* or grpc_*.
type proxySettingsFunc func(s *scope) *ProxySettings

func proxySettings(s *scope) *ProxySettings { return s.settings.ProxySettings }

// proxyDirectives returns the proxy_* directives, except those for caching.
func proxyDirectives() []directiveSpec {
	p := proxySettings
	spec := func(name string, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: name, contexts: inHTTPAll, args: a, set: set}
	}
	listSpec := func(name string, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: name, contexts: inHTTPAll, args: a, repeatable: true, set: set}
	}
	specs := []directiveSpec{
		{name: "proxy_pass", contexts: InLocation | InLocationIf | InLimitExcept, args: args1, set: setProxyPass},
		spec("proxy_http_version", args1, enum(func(s *scope) *HTTPVersion { return &p(s).HTTPVersion },
			keyword[HTTPVersion]{"1.0", HTTP10}, keyword[HTTPVersion]{"1.1", HTTP11}, keyword[HTTPVersion]{"2", HTTP20})),
		spec("proxy_method", args1, text(func(s *scope) *Text { return &p(s).Method })),
		spec("proxy_set_body", args1, text(func(s *scope) *Text { return &p(s).SetBody })),
		spec("proxy_pass_request_headers", argsFlag, flag(func(s *scope) *bool { return &p(s).PassHeaders })),
		spec("proxy_pass_request_body", argsFlag, flag(func(s *scope) *bool { return &p(s).PassBody })),
		spec("proxy_pass_trailers", argsFlag, flag(func(s *scope) *bool { return &p(s).PassTrailers })),
		listSpec("proxy_redirect", args1|args2, setProxyRedirect),
		listSpec("proxy_cookie_domain", args1|args2, setCookieRewrite(func(s *scope) *[]CookieRewrite { return &p(s).CookieDomains })),
		listSpec("proxy_cookie_path", args1|args2, setCookieRewrite(func(s *scope) *[]CookieRewrite { return &p(s).CookiePaths })),
		listSpec("proxy_cookie_flags", argsMore1, setCookieFlags),
		spec("proxy_buffering", argsFlag, flag(func(s *scope) *bool { return &p(s).Buffering })),
		spec("proxy_request_buffering", argsFlag, flag(func(s *scope) *bool { return &p(s).RequestBuffering })),
		spec("proxy_buffers", args2, buffers(func(s *scope) *Buffers { return &p(s).Buffers })),
		withState(spec("proxy_busy_buffers_size", args1, size(func(s *scope) *int64 { return &p(s).BusyBuffersSize })),
			Ignored, "what has arrived is on its way to the client at once"),
		spec("proxy_max_temp_file_size", args1, size(func(s *scope) *int64 { return &p(s).MaxTempFileSize })),
		withState(spec("proxy_temp_file_write_size", args1, size(func(s *scope) *int64 { return &p(s).TempFileWriteSize })),
			Ignored, "a temporary file is written in the pieces that arrive"),
		spec("proxy_temp_path", args1|args2|args3|args4, tempPath(func(s *scope) *TempPath { return &p(s).TempPath })),
		spec("proxy_limit_rate", args1, sizeText(func(s *scope) *Text { return &p(s).LimitRate })),
		listSpec("proxy_next_upstream", argsMore1, bitmask(func(s *scope) *NextUpstream { return &p(s).NextUpstream }, nextUpstreamKeywords()...)),
		spec("proxy_ignore_client_abort", argsFlag, flag(func(s *scope) *bool { return &p(s).IgnoreClientAbort })),
	}
	return concatSpecs(specs, upstreamHTTPDirectives("proxy_", p), upstreamConnDirectives("proxy_", p), upstreamTLSDirectives("proxy_", p))
}

// upstreamHTTPDirectives returns the directives for upstream requests and responses, with the given name prefix.
func upstreamHTTPDirectives(prefix string, p proxySettingsFunc) []directiveSpec {
	spec := func(name string, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: prefix + name, contexts: inHTTPAll, args: a, set: set}
	}
	listSpec := func(name string, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: prefix + name, contexts: inHTTPAll, args: a, repeatable: true, set: set}
	}
	return []directiveSpec{
		{name: prefix + "set_header", contexts: inHTTPAll, args: args2, repeatable: true, set: func(s *scope, d *Directive) error {
			appendList(s, d.Name, &p(s).SetHeaders, SetHeader{Pos: d.Pos, Name: d.Args[0], Value: d.text(1)})
			return nil
		}, reason: "setting Content-Length or Transfer-Encoding has no effect: weir derives both from the body that it sends"},
		listSpec("hide_header", args1, words(func(s *scope) *[]string { return &p(s).HideHeaders })),
		listSpec("pass_header", args1, words(func(s *scope) *[]string { return &p(s).PassFields })),
		listSpec("ignore_headers", argsMore1, oneOf(func(s *scope) *[]string { return &p(s).IgnoreHeaders },
			"X-Accel-Redirect", "X-Accel-Expires", "X-Accel-Limit-Rate", "X-Accel-Buffering", "X-Accel-Charset",
			"Expires", "Cache-Control", "CDN-Cache-Control", "Age", "Set-Cookie", "Vary")),
		spec("intercept_errors", argsFlag, flag(func(s *scope) *bool { return &p(s).InterceptErrors })),
		spec("buffer_size", args1, size(func(s *scope) *int64 { return &p(s).BufferSize })),
	}
}

// upstreamConnDirectives returns the protocol-independent directives for upstream connections.
func upstreamConnDirectives(prefix string, p proxySettingsFunc) []directiveSpec {
	spec := func(name string, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: prefix + name, contexts: inHTTPAll, args: a, set: set}
	}
	return []directiveSpec{
		spec("connect_timeout", args1, msec(func(s *scope) *time.Duration { return &p(s).ConnectTimeout })),
		spec("send_timeout", args1, msec(func(s *scope) *time.Duration { return &p(s).SendTimeout })),
		spec("read_timeout", args1, msec(func(s *scope) *time.Duration { return &p(s).ReadTimeout })),
		spec("next_upstream_tries", args1, number(func(s *scope) *int { return &p(s).NextUpstreamTries })),
		spec("next_upstream_timeout", args1, msec(func(s *scope) *time.Duration { return &p(s).NextUpstreamTimeout })),
		spec("bind", args1|args2, setBind(p)),
		spec("bind_dynamic", argsFlag, flag(func(s *scope) *bool { return &p(s).BindDynamic })),
		spec("allow_upstream", argsMore1, texts(func(s *scope) *[]Text { return &p(s).Allow })),
		spec("socket_keepalive", argsFlag, flag(func(s *scope) *bool { return &p(s).SocketKeepalive })),
	}
}

// upstreamTLSDirectives returns the …ssl_* directives for upstream connections.
func upstreamTLSDirectives(prefix string, p proxySettingsFunc) []directiveSpec {
	t := func(s *scope) *ProxyTLS { return &p(s).TLS }
	spec := func(name string, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: prefix + name, contexts: inHTTPAll, args: a, set: set}
	}
	return []directiveSpec{
		spec("ssl_certificate", args1, func(s *scope, d *Directive) error {
			t(s).Certificate = s.confText(d)
			return nil
		}),
		spec("ssl_certificate_key", args1, func(s *scope, d *Directive) error {
			t(s).CertificateKey = s.confText(d)
			return nil
		}),
		spec("ssl_password_file", args1, confFile(func(s *scope) (*string, *Pos) { return &t(s).PasswordFile, &t(s).Pos.PasswordFile })),
		spec("ssl_ciphers", args1, func(s *scope, d *Directive) error {
			t(s).Ciphers, t(s).Pos.Ciphers = d.Args[0], d.Pos
			return nil
		}),
		{name: prefix + "ssl_protocols", contexts: inHTTPAll, args: argsMore1, repeatable: true,
			set: setProtocols(func(s *scope) (*[]string, *Pos) { return &t(s).Protocols, &t(s).Pos.Protocols })},
		spec("ssl_name", args1, text(func(s *scope) *Text { return &t(s).Name })),
		spec("ssl_server_name", argsFlag, flag(func(s *scope) *bool { return &t(s).ServerName })),
		spec("ssl_session_reuse", argsFlag, flag(func(s *scope) *bool { return &t(s).SessionReuse })),
		spec("ssl_trusted_certificate", args1, confFile(func(s *scope) (*string, *Pos) {
			return &t(s).TrustedCertificate, &t(s).Pos.TrustedCertificate
		})),
		spec("ssl_crl", args1, confFile(func(s *scope) (*string, *Pos) { return &t(s).CRL, &t(s).Pos.CRL })),
		spec("ssl_verify", argsFlag, func(s *scope, d *Directive) error {
			t(s).Pos.Verify = d.Pos
			return flag(func(s *scope) *bool { return &t(s).Verify })(s, d)
		}),
		spec("ssl_verify_depth", args1, number(func(s *scope) *int { return &t(s).VerifyDepth })),
	}
}

// nextUpstreamKeywords returns the conditions of proxy_next_upstream and grpc_next_upstream.
func nextUpstreamKeywords() []keyword[NextUpstream] {
	return []keyword[NextUpstream]{
		{"error", NextError}, {"timeout", NextTimeout}, {"invalid_header", NextInvalidHeader}, {"denied", NextDenied},
		{"http_500", NextHTTP500}, {"http_502", NextHTTP502}, {"http_503", NextHTTP503}, {"http_504", NextHTTP504},
		{"http_403", NextHTTP403}, {"http_404", NextHTTP404}, {"http_429", NextHTTP429},
		{"non_idempotent", NextNonIdempotent}, {"off", 0},
	}
}
