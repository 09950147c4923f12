package config

import (
	"slices"
	"strings"
)

// This file holds the directives of nginx features that weir lacks. A directive that would enable such a feature is
// refused. The feature's other settings are accepted, because they cannot take effect without it.

// Explanations shared by several unsupported directives.
const (
	reasonNoTLSKeyLog     = "logging TLS session keys is not implemented"
	reasonNoECH           = "Encrypted Client Hello (ECH) is not implemented"
	reasonNoHLS           = "HLS and F4F streaming are not implemented"
	reasonNoImageFilter   = "the image filter is not implemented"
	reasonNoXSLT          = "XSLT transformation is not implemented"
	reasonNoWebDAV        = "WebDAV is not implemented"
	reasonNoLua           = "Lua scripting is not implemented"
	reasonNoPerl          = "embedded Perl is not implemented"
	reasonNoNJS           = "njs (JavaScript) scripting is not implemented"
	reasonNoSessionLog    = "session logging is not implemented"
	reasonNoLegacyPlusAPI = "the legacy NGINX Plus status and upstream_conf modules are not implemented; use api"
	reasonNoMemcached     = "the memcached protocol is not implemented"
)

func unsupportedError(d *Directive, reason string) error {
	return d.Pos.Errorf(`"%s" directive is not supported by weir: %s`, d.Name, reason)
}

// missingModuleReason returns why weir refuses a directive that has no spec, or "" if it belongs to no known module.
func missingModuleReason(name string) string {
	switch {
	case strings.HasPrefix(name, "lua_"), strings.Contains(name, "_by_lua"):
		return reasonNoLua
	case strings.HasPrefix(name, "dav_ext_"):
		return reasonNoWebDAV
	case strings.HasPrefix(name, "js_"):
		return reasonNoNJS
	}
	return ""
}

// refusedSpecs returns specs that make each of the space-separated directive names a configuration error, with the
// given reason.
func refusedSpecs(in Context, reason, names string) []directiveSpec {
	return specsForNames(directiveSpec{allowedContexts: in, allowedArgs: argsAny, supportLevel: Refused, supportNote: reason, repeatable: true}, names)
}

// refusedDirectives returns the directives that cannot be ignored, because that could weaken security or silently change
// responses.
func refusedDirectives() []directiveSpec {
	unlessOff := func(in Context, reason, names string) []directiveSpec {
		return specsForNames(directiveSpec{
			allowedContexts: in,
			allowedArgs:     argsAny,
			supportLevel:    Refused,
			supportNote:     reason,
			repeatable:      true,
			acceptedIfOff:   true,
		}, names)
	}
	onlyIf := func(isUsed func(*builder) bool, specs []directiveSpec) []directiveSpec {
		for i := range specs {
			specs[i].rejectOnlyIf = isUsed
		}
		return specs
	}
	const reasonRequestBuiltOnce = "weir builds the upstream request once and reuses it for retries"
	var perKind []directiveSpec
	for _, k := range []UpstreamKind{KindHTTP, KindGRPC, KindFastCGI, KindUWSGI, KindSCGI} {
		perKind = append(perKind, onlyIf(k.isUsedByAnyLocation, unlessOff(inHTTPServerLocation, reasonRequestBuiltOnce, k.DirectiveName("request_dynamic")))...)
		if k.SupportsTLS() {
			perKind = append(perKind, onlyIf(k.isUsedWithTLS, refusedSpecs(inHTTPServerLocation, reasonNoTLSKeyLog, k.DirectiveName("ssl_key_log")))...)
		}
	}
	return slices.Concat(
		refusedSpecs(InLocation, reasonNoHLS, "f4f hls"),
		unlessOff(InLocation, reasonNoImageFilter, "image_filter"),
		refusedSpecs(InLocation, reasonNoXSLT, "xslt_stylesheet"),
		unlessOff(inHTTPServerLocation, reasonNoWebDAV, "dav_methods"),
		refusedSpecs(InLocation|InLimitExcept, reasonNoPerl, "perl"),
		refusedSpecs(inHTTPServerLocation|InLocationIf|InLimitExcept, reasonNoNJS, "js_access js_body_filter js_content js_header_filter js_periodic"),
		unlessOff(inHTTPServerLocation, reasonNoSessionLog, "session_log"),
		refusedSpecs(InLocation, reasonNoLegacyPlusAPI, "status upstream_conf"),
		refusedSpecs(InLocation|InLocationIf, reasonNoMemcached, "memcached_pass"),
		refusedSpecs(InMain, "mail proxying is not implemented", "mail"),

		onlyIf((*builder).servesTLS, refusedSpecs(inHTTPServer, reasonNoTLSKeyLog, "ssl_key_log")),
		onlyIf((*builder).servesTLS, refusedSpecs(inHTTPServer, reasonNoECH, "ssl_ech_file")),
		onlyIf(func(b *builder) bool {
			return b.servesTLS() || slices.ContainsFunc(b.proxyPasses(), (*ProxyPass).MayUseTLS)
		},
			refusedSpecs(InMain, "OpenSSL engines are not available, because weir does not use OpenSSL", "ssl_engine")),
		perKind,
	)
}

func (b *builder) servesTLS() bool {
	return slices.ContainsFunc(b.cfg.HTTP.Servers, func(srv *Server) bool {
		return !srv.TLS.Pos.On.IsZero() || srv.servesTLS()
	})
}

// notImplementedDirectives returns the directives that are accepted but have no effect, because they configure features
// that weir lacks.
func notImplementedDirectives() []directiveSpec {
	noted := func(in Context, a argSpec, reason, name string) directiveSpec {
		return directiveSpec{name: name, allowedContexts: in, allowedArgs: a, supportLevel: NotImplemented, supportNote: reason}
	}
	// silent returns specs that ignore directives of an unsupported module without a notice. The user gets an error
	// anyway for enabling the module or using its variables.
	silent := func(in Context, reason, names string) []directiveSpec {
		return specsForNames(directiveSpec{
			allowedContexts:      in,
			allowedArgs:          argsAny,
			supportLevel:         NotImplemented,
			supportNote:          reason,
			repeatable:           true,
			suppressNoEffectNote: true,
		}, names)
	}
	return slices.Concat(
		[]directiveSpec{
			noted(InMain, args1, "profiling with gperftools is not implemented", "google_perftools_profiles"),
			noted(inRewriteContexts|InHTTP, argsFlag, `logging of rewrites is not implemented; use "weir explain"`, "rewrite_log"),
			noted(inHTTPServer, argsFlag, "TLS certificate compression is not implemented", "ssl_certificate_compression"),
		},
		specsForNames(directiveSpec{
			allowedContexts: inHTTPServerLocation,
			allowedArgs:     argsAny,
			supportLevel:    NotImplemented,
			supportNote:     reasonNoXSLT,
			repeatable:      true,
		},
			"xml_entities xml_external_entities xslt_last_modified xslt_param xslt_string_param xslt_types"),
		silent(inHTTPServerLocation, reasonNoHLS, "f4f_buffer_size hls_buffers hls_forward_args hls_fragment hls_mp4_buffer_size hls_mp4_max_buffer_size"),
		silent(inHTTPServerLocation, reasonNoImageFilter, "image_filter_buffer image_filter_interlace image_filter_jpeg_quality image_filter_sharpen "+
			"image_filter_transparency image_filter_webp_quality"),
		silent(inHTTPServerLocation, reasonNoWebDAV, "create_full_put_path dav_access min_delete_depth"),
		silent(InHTTP, reasonNoPerl, "perl_modules perl_require"),
		// These directives define variables that weir lacks. They produce a Note, to explain the error that using such
		// a variable causes.
		specsForNames(directiveSpec{
			allowedContexts: InHTTP,
			allowedArgs:     argsAny,
			supportLevel:    NotImplemented,
			supportNote:     reasonNoPerl,
			repeatable:      true,
		}, "perl_set"),
		specsForNames(directiveSpec{
			allowedContexts: inHTTPServerLocationIf | InLimitExcept,
			allowedArgs:     argsAny,
			supportLevel:    NotImplemented,
			supportNote:     reasonNoNJS,
			repeatable:      true,
		}, "js_set js_var"),
		silent(InMain|inHTTPServerLocation|InLocationIf|InLimitExcept, reasonNoNJS, njsDirectiveNames),
		silent(InHTTP, reasonNoSessionLog, "session_log_format session_log_zone"),
		silent(inHTTPServerLocation, reasonNoLegacyPlusAPI, "status_format"),
		silent(inHTTPServerLocationIf, reasonNoMemcached, memcachedDirectiveNames),
	)
}

// Directive names of the larger nginx modules that weir lacks.
const (
	njsDirectiveNames = "js_context_reuse js_engine js_fetch_buffer_size js_fetch_ciphers " +
		"js_fetch_keepalive js_fetch_keepalive_requests js_fetch_keepalive_time js_fetch_keepalive_timeout " +
		"js_fetch_max_response_buffer_size js_fetch_protocols js_fetch_proxy js_fetch_timeout " +
		"js_fetch_trusted_certificate js_fetch_verify js_fetch_verify_depth js_import " +
		"js_include js_load_http_native_module js_load_stream_native_module js_path js_preload_object js_shared_dict_zone"
	memcachedDirectiveNames = "memcached_allow_upstream memcached_bind memcached_bind_dynamic memcached_buffer_size " +
		"memcached_connect_timeout memcached_gzip_flag memcached_next_upstream " +
		"memcached_next_upstream_timeout memcached_next_upstream_tries memcached_read_timeout " +
		"memcached_send_timeout memcached_socket_keepalive"
	streamNJSDirectiveNames = "js_access js_context_reuse js_engine js_fetch_buffer_size js_fetch_ciphers js_fetch_keepalive " +
		"js_fetch_keepalive_requests js_fetch_keepalive_time js_fetch_keepalive_timeout " +
		"js_fetch_max_response_buffer_size js_fetch_protocols js_fetch_proxy js_fetch_timeout " +
		"js_fetch_trusted_certificate js_fetch_verify js_fetch_verify_depth js_filter js_import js_include " +
		"js_path js_periodic js_preload_object js_preread js_set js_shared_dict_zone js_var"
)
