package config

import "slices"

// Explanations shared by ignored directives in several spec tables.
const (
	reasonSocketBuffersIgnored = "upstream sockets use the kernel's buffer settings"
	reasonCertCacheIgnored     = "certificates with variables in their paths are always cached until the file changes"
)

// ignoredSpecs returns the specs of directives that weir does not need. validate checks their arguments and may be nil.
func ignoredSpecs(in Context, a argSpec, reason string, validate directiveSetter, names string) []directiveSpec {
	return specsForNames(directiveSpec{allowedContexts: in, allowedArgs: a, supportLevel: Ignored, supportNote: reason, apply: validate}, names)
}

// ignoredDirectives returns the directives that tune something weir does not have or manages itself.
func ignoredDirectives() []directiveSpec {
	const (
		reasonNoWorkers       = "weir runs no worker processes"
		reasonScheduling      = reasonNoWorkers + "; set priority and CPU affinity in the service manager"
		reasonEventLoop       = "the Go runtime manages the event loop"
		reasonFileIO          = "weir manages file I/O and its buffers automatically"
		reasonCoalescedWrites = "weir always coalesces writes and sends them without delay"
		reasonHashSizes       = "hash tables are sized automatically"
		reasonServerPush      = "HTTP/2 server push is obsolete, and nginx ignores it too"
	)
	return slices.Concat(
		[]directiveSpec{
			{
				name:            "load_module",
				allowedContexts: InMain,
				allowedArgs:     args1,
				supportLevel:    Ignored,
				repeatable:      true,
				supportNote:     "weir has no dynamic modules; all features are built in",
			},
			{
				name:            "thread_pool",
				allowedContexts: InMain,
				allowedArgs:     args2OrMore,
				supportLevel:    Ignored,
				repeatable:      true,
				supportNote:     "the Go runtime provides threads for blocking file I/O",
			},
			{
				name:            "http2_push",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     args1,
				supportLevel:    Ignored,
				repeatable:      true,
				supportNote:     reasonServerPush,
			},
			{
				name:                 "limit_zone",
				allowedContexts:      InHTTP,
				allowedArgs:          argsAny,
				supportLevel:         Ignored,
				repeatable:           true,
				suppressNoEffectNote: true,
				supportNote:          "obsolete; use limit_conn_zone",
			},
			{
				name:                 "mgmt",
				allowedContexts:      InMain,
				allowedArgs:          argsAny | argsBlock,
				supportLevel:         Ignored,
				repeatable:           true,
				suppressNoEffectNote: true,
				supportNote:          "weir needs no license or usage reporting",
			},
		},
		ignoredSpecs(InMain, argsFlag, reasonNoWorkers, nil, "master_process"),
		ignoredSpecs(InMain, args1, reasonNoWorkers, nil, "lock_file"),
		ignoredSpecs(InMain, args1, reasonScheduling, nil, "worker_priority"),
		ignoredSpecs(InMain, args1OrMore, reasonScheduling, nil, "worker_cpu_affinity"),
		ignoredSpecs(InMain, args1, "core dumps are configured in the service manager", nil, "worker_rlimit_core working_directory debug_points"),
		ignoredSpecs(InMain, argsFlag, "weir does not use the PCRE library", nil, "pcre_jit"),
		ignoredSpecs(InMain, args1, "weir reads the clock when it needs the time", validateTime, "timer_resolution"),
		ignoredSpecs(InMain, argsFlag, "certificates are always reused across reloads", nil, "ssl_object_cache_inheritable"),
		ignoredSpecs(InEvents, args1, "the number of connections is limited only by the open file limit", validateNumber, "worker_connections"),
		ignoredSpecs(InEvents, args1, reasonEventLoop, nil, "use"),
		ignoredSpecs(InEvents, args1, reasonEventLoop, validateNumber, "worker_aio_requests"),
		ignoredSpecs(InEvents, args1, reasonEventLoop, validateTime, "accept_mutex_delay stall_threshold"),
		ignoredSpecs(InEvents, argsFlag, reasonEventLoop, nil, "accept_mutex multi_accept"),

		ignoredSpecs(inHTTPServerLocationIf, argsFlag, reasonFileIO, nil, "sendfile"),
		ignoredSpecs(inHTTPServerLocation, argsFlag, reasonFileIO, nil, "aio_write"),
		ignoredSpecs(inHTTPServerLocation, args1, reasonFileIO, nil, "aio directio"),
		ignoredSpecs(inHTTPServerLocation, args1, reasonFileIO, validateSize, "directio_alignment sendfile_max_chunk read_ahead subrequest_output_buffer_size"),
		ignoredSpecs(inHTTPServerLocation, args2, reasonFileIO, validateBuffers, "output_buffers"),
		ignoredSpecs(inHTTPServerLocation, args1|args2|args3|args4, "weir keeps log files open automatically", nil, "open_log_file_cache"),
		ignoredSpecs(inHTTPServerLocation, argsFlag, reasonCoalescedWrites, nil, "tcp_nopush tcp_nodelay"),
		ignoredSpecs(inHTTPServerLocation, args1, reasonCoalescedWrites, validateSize, "postpone_output send_lowat"),
		ignoredSpecs(InHTTP, args1, reasonHashSizes, validateNumber, "server_names_hash_bucket_size server_names_hash_max_size "+
			"variables_hash_bucket_size variables_hash_max_size map_hash_bucket_size map_hash_max_size"),
		ignoredSpecs(inHTTPServerLocation, args1, reasonHashSizes, validateNumber,
			"types_hash_bucket_size types_hash_max_size proxy_headers_hash_bucket_size proxy_headers_hash_max_size"),
		ignoredSpecs(InServer|InLocation, args1, reasonHashSizes, validateNumber, "referer_hash_bucket_size referer_hash_max_size"),
		ignoredSpecs(inHTTPServer, args1, "weir does not use fixed-size memory pools", validateSize, "connection_pool_size request_pool_size"),
		ignoredSpecs(inHTTPServerLocation, argsFlag, "only obsolete versions of Internet Explorer need this workaround", nil, "msie_padding msie_refresh"),
		ignoredSpecs(inRewriteContexts|InHTTP, argsFlag, "weir never warns about uninitialized variables", nil, "uninitialized_variable_warn"),
		ignoredSpecs(inHTTPServerLocation, args1, reasonSocketBuffersIgnored, validateSize, "proxy_send_lowat fastcgi_send_lowat"),
		ignoredSpecs(inHTTPServer, args1|args2|args3, reasonCertCacheIgnored, nil, "ssl_certificate_cache"),
		ignoredSpecs(inHTTPServer, args1, "TLS records are sized dynamically", validateSize, "ssl_buffer_size"),
		ignoredSpecs(inHTTPServer, args1, "Go's TLS library has no DHE cipher suites; it uses ECDHE", nil, "ssl_dhparam"),
		ignoredSpecs(inHTTPServer, args1, "obsolete, and nginx ignores it too", nil,
			"http2_idle_timeout http2_max_field_size http2_max_header_size http2_max_requests http2_recv_timeout"),
		ignoredSpecs(inHTTPServer, args1, reasonServerPush, nil, "http2_max_concurrent_pushes"),
		ignoredSpecs(inHTTPServerLocation, args1, reasonServerPush, nil, "http2_push_preload"),
	)
}
