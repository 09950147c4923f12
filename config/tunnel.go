package config

import "slices"

// tunnelSettings returns the block's tunnel_* settings. They are allocated on first use, because few configurations
// have them.
func tunnelSettings(s *blockScope) *ProxySettings {
	if s.markDirectiveSeen("tunnel settings") {
		own := defaultProxySettings(s.opts)
		if s.protocols.TunnelSettings != nil {
			own = *s.protocols.TunnelSettings
		}
		s.protocols.TunnelSettings = &own
	}
	return s.protocols.TunnelSettings
}

// tunnelDirectives returns the directives for a CONNECT forward proxy.
func tunnelDirectives() []directiveSpec {
	ignored := func(name, reason string) directiveSpec {
		return directiveSpec{
			name:            name,
			allowedContexts: inHTTPServerLocation,
			allowedArgs:     args1,
			supportLevel:    Ignored,
			supportNote:     reason,
			apply:           validateSize,
		}
	}
	return slices.Concat([]directiveSpec{
		{name: "tunnel_pass", allowedContexts: InServer | InLocation | InLocationIf, allowedArgs: args0 | args1, apply: setTunnelPass,
			supportNote: "if the client chooses the target, only public IP addresses are allowed unless tunnel_allow_upstream is set"},
		{name: "tunnel_next_upstream", allowedContexts: inHTTPServerLocation, allowedArgs: args1OrMore, repeatable: true,
			apply: bitmaskSetter(func(s *blockScope) *NextUpstreamConditions { return &tunnelSettings(s).NextUpstream },
				keywordValue[NextUpstreamConditions]{"error", NextUpstreamOnError}, keywordValue[NextUpstreamConditions]{"timeout", NextUpstreamOnTimeout},
				keywordValue[NextUpstreamConditions]{"denied", NextUpstreamOnDenied}, keywordValue[NextUpstreamConditions]{"off", 0})},
		ignored("tunnel_buffer_size", "tunnel data is forwarded as soon as it arrives"),
		ignored("tunnel_send_lowat", "Linux does not support this socket option, so nginx ignores it too"),
	}, KindTunnel.connDirectives())
}

// setTunnelPass parses the tunnel's target address, which defaults to the one that the client requests.
func setTunnelPass(s *blockScope, d *Directive) error {
	p := &ProxyPass{Pos: d.Pos, Kind: KindTunnel, URL: Text{Value: "$host:$request_port", Pos: d.Pos}}
	if len(d.Args) > 0 {
		p.URL = d.argText(0)
	}
	tunnelSettings(s)
	s.server.HasTunnel = true
	if s.location != nil {
		s.location.copyContentHandler(&Location{Proxy: p})
	} else {
		s.server.Tunnel = p
	}
	if hasVars(p.URL.Value) {
		p.Vars = true
		return nil
	}
	return p.setAddress(d, p.URL.Value)
}
