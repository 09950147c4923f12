package config

import "github.com/weir-lb/weir/config/ascii"

// setGRPCPass reads the address that gRPC requests are passed to. Its scheme
// may be left out; a port must be written unless it names an upstream block.
func setGRPCPass(s *scope, d *Directive) error {
	p := &ProxyPass{Pos: d.Pos, URL: d.text(0), GRPC: true}
	s.location.answerLike(&Location{Proxy: p})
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

// setAddress reads an address without a scheme, in which a port has no default.
func (p *ProxyPass) setAddress(d *Directive, address string) error {
	hp, bad := parseHostPort(address, 0, false)
	if bad != "" {
		return d.Pos.Errorf(`%s in upstream "%s"`, bad, address)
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

// cutPrefixFold is strings.CutPrefix without regard to case.
func cutPrefixFold(s, prefix string) (rest string, ok bool) {
	if len(s) < len(prefix) || !ascii.EqualFold(s[:len(prefix)], prefix) {
		return s, false
	}
	return s[len(prefix):], true
}
