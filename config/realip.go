package config

import (
	"net/netip"
	"strings"
)

// RealIP holds set_real_ip_from, real_ip_header and real_ip_recursive.
type RealIP struct {
	From      []RealIPSource
	Header    string // real_ip_header; X-Real-IP by default; "proxy_protocol" uses the PROXY header
	Recursive bool
}

// RealIPSource is one set_real_ip_from: a proxy that is trusted to report the client's address.
type RealIPSource struct {
	Pos    Pos
	Unix   bool
	Prefix netip.Prefix // trusted network; used if neither Unix nor Host is set
	Host   string       // host name of a trusted proxy, resolved when the configuration loads
}

func defaultRealIP() RealIP { return RealIP{Header: "X-Real-IP"} }

func realIPDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "set_real_ip_from", allowedContexts: inHTTPServerLocation, allowedArgs: args1, repeatable: true, compiledOnce: true, apply: setRealIPFrom},
		httpDirectiveSpec("real_ip_header", args1, stringSetter(func(s *blockScope) *string { return &s.settings.RealIP.Header })),
		httpDirectiveSpec("real_ip_recursive", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.RealIP.Recursive })),
	}
}

func setRealIPFrom(s *blockScope, d *Directive) error {
	src := RealIPSource{Pos: d.Pos}
	a := d.Args[0]
	if a == "unix:" {
		src.Unix = true
	} else if p, ok := s.parseNetwork(d, a); ok {
		src.Prefix = p
	} else {
		hp, errMsg := parseHostPort(a, 0, false)
		if errMsg != "" || hp.portSet || hp.unixPath != "" || strings.HasPrefix(hp.host, "[") {
			return invalidParam(d, a)
		}
		src.Host = hp.host
	}
	appendOverridingInherited(s, d.Name, &s.settings.RealIP.From, src)
	return nil
}
