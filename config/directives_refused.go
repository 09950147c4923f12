package config

import "slices"

// refusedDirectives returns the unsupported directives of modules that weir otherwise implements. Ignoring them could
// weaken security or silently change responses.
func refusedDirectives() []directiveSpec {
	specsFor := func(in Context, reason, names string) []directiveSpec {
		return specsForNames(directiveSpec{contexts: in, args: argsAny, state: Refused, reason: reason, repeatable: true}, names)
	}
	refusedUnlessOff := func(in Context, reason, names string) []directiveSpec {
		return specsForNames(directiveSpec{contexts: in, args: argsAny, state: Refused, reason: reason, repeatable: true, allowOff: true}, names)
	}
	onlyIfUsed := func(use func(*builder) bool, specs []directiveSpec) []directiveSpec {
		for i := range specs {
			specs[i].isUsed = use
		}
		return specs
	}
	const (
		login   = "clients are not asked for a login, and passing them on without one would open a door"
		openssl = "it speaks to OpenSSL, which weir does not use"
		keys    = "keys of sessions are never written to files"
		dynamic = "what upstreams are sent is made once for all attempts of a request"
	)
	return concatSpecs(
		refusedUnlessOff(inHTTPAll|InLimitExcept, login, "auth_oidc"),
		specsFor(inHTTPAll, "log lines have no tags", "error_log_tag"),
		onlyIfUsed((*builder).servesTLS, concatSpecs(
			specsFor(inHTTPServer, keys, "ssl_key_log"),
			specsFor(inHTTPServer, "names are not encrypted in the handshake", "ssl_ech_file"),
		)),
		onlyIfUsed(func(b *builder) bool { return b.servesTLS() || b.hasTLSProxyPass(false) || b.hasTLSProxyPass(true) }, specsFor(InMain, openssl, "ssl_engine")),
		onlyIfUsed(func(b *builder) bool { return b.hasTLSProxyPass(false) }, specsFor(inHTTPAll, keys, "proxy_ssl_key_log")),
		onlyIfUsed(func(b *builder) bool { return b.hasTLSProxyPass(true) }, specsFor(inHTTPAll, keys, "grpc_ssl_key_log")),
		onlyIfUsed(func(b *builder) bool { return b.hasProxyPass(false) },
			refusedUnlessOff(inHTTPAll, dynamic, "proxy_request_dynamic")),
		onlyIfUsed(func(b *builder) bool { return b.hasProxyPass(true) },
			refusedUnlessOff(inHTTPAll, dynamic, "grpc_request_dynamic")),
	)
}

// hasProxyPass reports whether the configuration has a grpc_pass (if grpc is set) or a proxy_pass.
func (b *builder) hasProxyPass(grpc bool) bool {
	return slices.ContainsFunc(b.proxyPasses(), func(p *ProxyPass) bool { return p.GRPC == grpc })
}

// hasTLSProxyPass is like hasProxyPass, but counts only directives that may use TLS.
func (b *builder) hasTLSProxyPass(grpc bool) bool {
	return slices.ContainsFunc(b.proxyPasses(), func(p *ProxyPass) bool { return p.GRPC == grpc && (p.TLS || p.Vars) })
}

func (b *builder) servesTLS() bool {
	return slices.ContainsFunc(b.cfg.HTTP.Servers, func(srv *Server) bool {
		return !srv.TLS.Pos.On.IsZero() || slices.ContainsFunc(srv.Listens, func(l Listen) bool { return l.SSL })
	})
}

// refusedModuleDirectives returns the directives that would enable an nginx module that weir lacks.
func refusedModuleDirectives() []directiveSpec {
	specsFor := func(in Context, reason, names string) []directiveSpec {
		return specsForNames(directiveSpec{contexts: in, args: argsAny, state: Refused, reason: reason, repeatable: true}, names)
	}
	refusedUnlessOff := func(in Context, reason, names string) []directiveSpec {
		return specsForNames(directiveSpec{contexts: in, args: argsAny, state: Refused, reason: reason, repeatable: true, allowOff: true}, names)
	}
	return concatSpecs(
		specsFor(InLocation, reasonMedia, "f4f hls"),
		refusedUnlessOff(InLocation, reasonMedia, "image_filter"),
		refusedUnlessOff(inHTTPAll, reasonReadOnly, "dav_methods"),
		specsFor(InLocation|InLimitExcept, reasonScripting, "perl"),
		specsFor(inHTTPAll|InLocationIf|InLimitExcept, reasonScripting, "js_access js_body_filter js_content js_header_filter js_periodic"),
		refusedUnlessOff(inHTTPAll, reasonSessionLog, "session_log"),
		specsFor(InLocation, "api has replaced it", "status upstream_conf"),
		specsFor(InHTTP|InServer, reasonACME, "acme_certificate"),
		refusedUnlessOff(inHTTPAll, reasonTracing, "otel_trace"),
		specsFor(InLocation|InLocationIf, reasonMemcached, "memcached_pass"),
		specsFor(InLocation|InLocationIf, reasonFastCGI, "fastcgi_pass"),
		specsFor(InLocation|InLocationIf, reasonUWSGI, "uwsgi_pass"),
		specsFor(InLocation|InLocationIf, reasonSCGI, "scgi_pass"),
		specsFor(InMain, "it is no mail proxy", "mail"),
	)
}

// Reasons reported for missing modules.
const (
	reasonMedia      = "media files are served as they are"
	reasonReadOnly   = "files are only read"
	reasonScripting  = "configuration does not run programs"
	reasonSessionLog = "sessions are not logged"
	reasonACME       = "certificates are not fetched by weir itself"
	reasonTracing    = "traces are not exported"
	reasonMemcached  = "upstreams are spoken to by HTTP, not the protocol of memcached"
	reasonFastCGI    = "upstreams are spoken to by HTTP, not FastCGI"
	reasonUWSGI      = "upstreams are spoken to by HTTP, not uwsgi"
	reasonSCGI       = "upstreams are spoken to by HTTP, not SCGI"
)

// unusedModuleDirectives returns the settings of modules that weir lacks. They can be ignored silently: directives that
// enable such a module are refused, and its variables are reported as unknown where they are used.
func unusedModuleDirectives() []directiveSpec {
	specsFor := func(in Context, reason, names string) []directiveSpec {
		return specsForNames(directiveSpec{contexts: in, args: argsAny, state: Ignored, reason: reason, repeatable: true, silent: true}, names)
	}
	block := func(in Context, reason, names string) []directiveSpec {
		return specsForNames(directiveSpec{contexts: in, args: argsAny | argsBlock, state: Ignored, reason: reason, repeatable: true, silent: true}, names)
	}
	const (
		login    = "clients are not asked for a login"
		variable = "it only sets variables, which weir does not have"
	)
	return concatSpecs(
		block(InHTTP, login, "oidc_provider"),
		specsFor(InHTTP, "limit_conn_zone has replaced it", "limit_zone"),
		specsFor(inHTTPAll, reasonMedia, "f4f_buffer_size hls_buffers hls_forward_args hls_fragment hls_mp4_buffer_size hls_mp4_max_buffer_size "+
			"image_filter_buffer image_filter_interlace image_filter_jpeg_quality image_filter_sharpen "+
			"image_filter_transparency image_filter_webp_quality"),
		specsFor(inHTTPAll, reasonReadOnly, "create_full_put_path dav_access min_delete_depth"),
		specsFor(InHTTP, reasonScripting, "perl_modules perl_require perl_set"),
		specsFor(InMain|inHTTPAll|InLocationIf|InLimitExcept, reasonScripting, njsNames),
		specsFor(InHTTP, reasonSessionLog, "session_log_format session_log_zone"),
		specsFor(inHTTPAll, "api has replaced it", "status_format"),
		block(InHTTP, reasonACME, "acme_issuer"),
		specsFor(InHTTP|InServer, reasonACME, "acme_shared_zone"),
		block(InHTTP, reasonTracing, "otel_exporter"),
		specsFor(InHTTP, reasonTracing, "otel_service_name otel_resource_attr"),
		specsFor(inHTTPAll, reasonTracing, "otel_trace_context otel_span_name otel_span_attr"),
		specsFor(inHTTPAllIf, reasonMemcached, memcachedNames),
		specsFor(InHTTP, "upstreams are spoken to by HTTP, not FastCGI, uwsgi or SCGI", "fastcgi_cache_path uwsgi_cache_path scgi_cache_path"),
		specsFor(inHTTPAllIf, reasonFastCGI, fastcgiNames),
		specsFor(inHTTPAllIf, reasonUWSGI, uwsgiNames),
		specsFor(inHTTPAllIf, reasonSCGI, scgiNames),
		block(InMain, "there is no licence to report", "mgmt"),
	)
}
