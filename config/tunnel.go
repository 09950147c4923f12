package config

// tunnelSettings returns the block's tunnel_* settings. They are allocated on first use, because few configurations
// have them.
func tunnelSettings(s *scope) *ProxySettings {
	if s.firstUse("tunnel settings") {
		own := defaultProxySettings(s.opts)
		if s.settings.TunnelSettings != nil {
			own = *s.settings.TunnelSettings
		}
		s.settings.TunnelSettings = &own
	}
	return s.settings.TunnelSettings
}

// tunnelDirectives returns the directives for a CONNECT forward proxy.
func tunnelDirectives() []directiveSpec {
	const buffers = "buffers towards upstreams are the system's"
	ignored := func(name, reason string) directiveSpec {
		return directiveSpec{name: name, contexts: inHTTPAll, args: args1, state: Ignored, reason: reason, set: validateSize}
	}
	return concatSpecs([]directiveSpec{
		{name: "tunnel_pass", contexts: InServer | InLocation | InLocationIf, args: args0 | args1, set: setTunnelPass,
			reason: "where clients choose the address, it is a public one unless tunnel_allow_upstream says more"},
		{name: "tunnel_next_upstream", contexts: inHTTPAll, args: argsMore1, repeatable: true,
			set: bitmask(func(s *scope) *NextUpstream { return &tunnelSettings(s).NextUpstream },
				keyword[NextUpstream]{"error", NextError}, keyword[NextUpstream]{"timeout", NextTimeout},
				keyword[NextUpstream]{"denied", NextDenied}, keyword[NextUpstream]{"off", 0})},
		ignored("tunnel_buffer_size", "what has arrived is on its way to the other side at once"),
		ignored("tunnel_send_lowat", "as in nginx on Linux"),
		ignored("tunnel_socket_rcvbuf", buffers),
		ignored("tunnel_socket_sndbuf", buffers),
	}, upstreamConnDirectives("tunnel_", tunnelSettings))
}

// setTunnelPass parses the tunnel's target address, which defaults to the one that the client requests.
func setTunnelPass(s *scope, d *Directive) error {
	p := &ProxyPass{Pos: d.Pos, Tunnel: true, URL: Text{Value: "$host:$request_port", Pos: d.Pos}}
	if len(d.Args) > 0 {
		p.URL = d.text(0)
	}
	tunnelSettings(s)
	s.server.Connects = true
	if s.location != nil {
		s.location.copyHandler(&Location{Proxy: p})
	} else {
		s.server.Tunnel = p
	}
	if hasVars(p.URL.Value) {
		p.Vars = true
		return nil
	}
	return p.setAddress(d, p.URL.Value)
}
