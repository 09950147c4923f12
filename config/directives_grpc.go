package config

func grpcSettings(s *scope) *ProxySettings { return s.settings.GRPCSettings }

func grpcDirectives() []directiveSpec {
	const buffers = "buffers towards upstreams are the system's"
	specs := []directiveSpec{
		{name: "grpc_pass", contexts: InLocation | InLocationIf, args: args1, set: setGRPCPass},
		{name: "grpc_next_upstream", contexts: inHTTPAll, args: argsMore1, repeatable: true,
			set: bitmask(func(s *scope) *NextUpstream { return &grpcSettings(s).NextUpstream }, nextUpstreamKeywords()...)},
		{name: "grpc_socket_rcvbuf", contexts: inHTTPAll, args: args1, state: Ignored, reason: buffers, set: validateSize},
		{name: "grpc_socket_sndbuf", contexts: inHTTPAll, args: args1, state: Ignored, reason: buffers, set: validateSize},
		{name: "grpc_ssl_certificate_cache", contexts: inHTTPAll, args: args1 | args2 | args3, state: Ignored,
			reason: "certificates with variables in their names are kept by name until the file changes"},
	}
	return concatSpecs(specs, upstreamHTTPDirectives("grpc_", grpcSettings), upstreamConnDirectives("grpc_", grpcSettings), upstreamTLSDirectives("grpc_", grpcSettings))
}
