package config

import "github.com/weir-lb/weir/internal/ascii"

// specsForNames returns a copy of r for each name in a space-separated list.
func specsForNames(r directiveSpec, names string) []directiveSpec {
	list := make([]directiveSpec, 0, 8)
	for _, n := range ascii.Fields(names) {
		r.name = n
		list = append(list, r)
	}
	return list
}

func concatSpecs(lists ...[]directiveSpec) []directiveSpec {
	var all []directiveSpec
	for _, l := range lists {
		all = append(all, l...)
	}
	return all
}

// unsupportedDirectives returns the directives that are ignored or refused.
func unsupportedDirectives() []directiveSpec {
	return concatSpecs(ignoredDirectives(), unusedModuleDirectives(), refusedDirectives(), refusedModuleDirectives())
}

// ignoredDirectives returns the directives that tune something weir does not have.
func ignoredDirectives() []directiveSpec {
	ignored := func(in Context, a argSpec, reason string, set setter, names string) []directiveSpec {
		return specsForNames(directiveSpec{contexts: in, args: a, state: Ignored, reason: reason, set: set}, names)
	}
	const (
		oneProcess = "weir is one process without workers"
		loop       = "Go's scheduler and network poller do this"
		files      = "how files are read and sent is not tuned by hand in weir"
		hashes     = "tables size themselves"
		pools      = "memory is not taken from pools of a fixed size"
		browsers   = "for browsers long gone"
	)
	repeatable := ignored(InMain, args1, "weir has no loadable modules", nil, "load_module")
	repeatable = append(repeatable, ignored(InMain, argsMore2, "blocking file operations need no thread pool", nil, "thread_pool")...)
	for i := range repeatable {
		repeatable[i].repeatable = true
	}
	return concatSpecs(repeatable,
		ignored(InMain, argsFlag, oneProcess, nil, "master_process"),
		ignored(InMain, args1, oneProcess, nil, "lock_file"),
		ignored(InMain, args1, oneProcess+"; the system's scheduler places its threads", nil, "worker_priority"),
		ignored(InMain, argsMore1, oneProcess+"; the system's scheduler places its threads", nil, "worker_cpu_affinity"),
		ignored(InMain, args1, "core files are the affair of the service manager", nil, "worker_rlimit_core working_directory debug_points"),
		ignored(InMain, argsFlag, "regular expressions are compiled at load in any case", nil, "pcre_jit"),
		ignored(InMain, args1, "times are read when they are needed", validateTime, "timer_resolution"),
		ignored(InMain, argsFlag, "certificates are shared over reloads in any case", nil, "ssl_object_cache_inheritable"),
		ignored(InMain, args1, "profiles are not written by a library", nil, "google_perftools_profiles"),
		ignored(InMain, argsFlag, "weir has no HTTP/3", nil, "quic_bpf"),
		ignored(InEvents, args1, "connections are bounded by the file descriptors the process may open", validateNumber, "worker_connections"),
		ignored(InEvents, args1, loop, nil, "use debug_connection"),
		ignored(InEvents, args1, loop, validateNumber, "worker_aio_requests"),
		ignored(InEvents, args1, loop, validateTime, "accept_mutex_delay stall_threshold"),
		ignored(InEvents, argsFlag, loop, nil, "accept_mutex multi_accept"),

		ignored(inHTTPAllIf, argsFlag, files, nil, "sendfile"),
		ignored(inHTTPAll, argsFlag, files, nil, "aio_write"),
		ignored(inHTTPAll, args1, files, nil, "aio directio"),
		ignored(inHTTPAll, args1, files, validateSize, "directio_alignment sendfile_max_chunk read_ahead subrequest_output_buffer_size"),
		ignored(inHTTPAll, args2, files, validateBuffers, "output_buffers"),
		ignored(inHTTPAll, args1|args2, files, nil, "open_file_cache"),
		ignored(inHTTPAll, args1, files, nil, "open_file_cache_valid open_file_cache_min_uses"),
		ignored(inHTTPAll, argsFlag, files, nil, "open_file_cache_errors"),
		ignored(inHTTPAll, args1|args2|args3|args4, "log files stay open until they are reopened", nil, "open_log_file_cache"),
		ignored(inHTTPAll, argsFlag, "replies leave in as few segments as they fit in, without delay", nil, "tcp_nopush tcp_nodelay"),
		ignored(inHTTPAll, args1, "replies leave in as few segments as they fit in, without delay", validateSize, "postpone_output send_lowat"),
		ignored(InHTTP, args1, hashes, validateNumber, "server_names_hash_bucket_size server_names_hash_max_size "+
			"variables_hash_bucket_size variables_hash_max_size map_hash_bucket_size map_hash_max_size"),
		ignored(inHTTPAll, args1, hashes, validateNumber, "types_hash_bucket_size types_hash_max_size proxy_headers_hash_bucket_size proxy_headers_hash_max_size"),
		ignored(InServer|InLocation, args1, hashes, validateNumber, "referer_hash_bucket_size referer_hash_max_size"),
		ignored(inHTTPServer, args1, pools, validateSize, "connection_pool_size request_pool_size"),
		ignored(inHTTPAll, argsFlag, browsers, nil, "msie_padding msie_refresh"),
		ignored(inRewrite|InHTTP, argsFlag, "steps of the rewrite phase are not logged", nil, "rewrite_log"),
		ignored(inRewrite|InHTTP, argsFlag, "an empty variable is not worth a line in the log", nil, "uninitialized_variable_warn"),
		ignored(inHTTPAll, args1, "buffers towards upstreams are the system's", validateSize, "proxy_send_lowat proxy_socket_rcvbuf proxy_socket_sndbuf"),
		ignored(inHTTPAll, args1|args2|args3, "certificates with variables in their names are kept by name until the file changes", nil,
			"proxy_ssl_certificate_cache"),
		ignored(inHTTPServer, args1|args2|args3, "certificates with variables in their names are kept by name until the file changes", nil,
			"ssl_certificate_cache"),
		ignored(inHTTPServer, args1, "TLS records are sized by the connection's state", validateSize, "ssl_buffer_size"),
		ignored(inHTTPServer, argsFlag, "Go's TLS does not compress certificates", nil, "ssl_certificate_compression"),
		ignored(inHTTPServer, args1, "Go's TLS has no ciphers with finite-field Diffie-Hellman", nil, "ssl_dhparam"),
		ignored(inHTTPServer, argsFlag, "Go's TLS takes no early data; clients then send it after the handshake", nil, "ssl_early_data"),
		ignored(inHTTPServer, args1, "removed from nginx; server push and its limits are gone", nil,
			"http2_idle_timeout http2_max_concurrent_pushes http2_max_field_size http2_max_header_size http2_max_requests http2_recv_timeout"),
		ignored(inHTTPAll, args1, "removed from nginx; server push is gone", nil, "http2_push_preload"),
		specsForNames(directiveSpec{contexts: inHTTPAll, args: args1, state: Ignored, repeatable: true, reason: "removed from nginx; server push is gone"}, "http2_push"),
	)
}
