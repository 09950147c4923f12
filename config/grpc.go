package config

import "github.com/weir-lb/weir/internal/ascii"

// setGRPCPass parses the address of grpc_pass. The scheme is optional. The port is required unless the address names an
// upstream block.
func setGRPCPass(s *scope, d *Directive) error {
	p := &ProxyPass{Pos: d.Pos, URL: d.text(0), GRPC: true}
	s.location.copyHandler(&Location{Proxy: p})
	if hasVars(p.URL.Value) {
		p.Vars = true
		return nil
	}
	rest := p.URL.Value
	if after, ok := cutPrefixFold(rest, "grpc://"); ok {
		rest = after
	} else if after, ok := cutPrefixFold(rest, "grpcs://"); ok {
		rest, p.TLS = after, true
	}
	return p.setAddress(d, rest)
}

// setAddress parses an address that has no scheme and no default port.
func (p *ProxyPass) setAddress(d *Directive, address string) error {
	hp, errMsg := parseHostPort(address, 0, false)
	if errMsg != "" {
		return d.Pos.Errorf(`%s in upstream "%s"`, errMsg, address)
	}
	p.Host, p.Port, p.PortSet, p.Unix = hp.host, hp.port, hp.portSet, hp.unix
	switch {
	case p.Unix != "":
		p.HostHeader = "localhost"
	case p.PortSet:
		p.HostHeader = hp.String()
	default:
		p.HostHeader = hp.host
	}
	return nil
}

// cutPrefixFold is a case-insensitive strings.CutPrefix.
func cutPrefixFold(s, prefix string) (rest string, ok bool) {
	if len(s) < len(prefix) || !ascii.EqualFold(s[:len(prefix)], prefix) {
		return s, false
	}
	return s[len(prefix):], true
}
