package config

import (
	"slices"
	"strings"
)

// setUpstreamHealthCheck parses a health_check in an upstream block. Health checks take their request and connection
// settings from a location or a stream server, so it creates a synthetic virtual server, without listeners, that
// proxies to the upstream.
func setUpstreamHealthCheck(s *blockScope, d *Directive) error {
	u := s.upstream
	pass := &ProxyPass{Pos: d.Pos, URL: Text{Value: u.Name, Pos: d.Pos}, Host: u.Name, HostHeader: u.Name, Port: 80}
	srv := &Server{Pos: d.Pos, ServerSettings: &ServerSettings{}, Names: []ServerName{{}}}
	c := s.childScope(d, InStreamServer)
	c.server = srv
	if u.Stream {
		srv.Stream = &StreamServer{Proxy: pass}
	} else {
		c.blockType = InLocation
		c.location = &Location{Pos: d.Pos, Proxy: pass}
		srv.Locations = []*Location{c.location}
	}
	common := *d
	common.Args = slices.DeleteFunc(slices.Clone(d.Args), func(p string) bool {
		switch host, isHost := strings.CutPrefix(p, "host="); {
		case p == "ssl" && !pass.TLS:
			pass.TLS = true
			pass.Port = 443
		case isHost && !u.Stream && srv.Names[0].Name == "" && isHostHeader(host):
			pass.HostHeader = host
			srv.Names[0].Name = host
		default:
			return false
		}
		return true
	})
	if err := setHealthCheck(c, &common); err != nil {
		return err
	}
	if !u.Stream && c.location.HealthChecks[0].GRPC {
		pass.Kind = KindGRPC
	}
	u.CheckServers = append(u.CheckServers, srv)
	return nil
}

// isHostHeader reports whether s is a literal host with an optional port.
func isHostHeader(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(c rune) bool { return c <= ' ' || c >= 0x7f || c == '$' || c == '/' })
}

// finishUpstreamHealthChecks gives the health checks in upstream blocks the settings of the enclosing http or stream
// block, and validates them.
func (b *builder) finishUpstreamHealthChecks() {
	for _, u := range b.cfg.Upstreams() {
		for _, srv := range u.CheckServers {
			h := b.cfg.Stream
			if u.Stream {
				srv.Settings = &h.Settings
				srv.ProtocolSettings = h.ProtocolSettings
				srv.Stream.StreamSettings = h.Stream
				srv.Stream.SSL = h.Stream.SSL || srv.Stream.Proxy.TLS
				b.addError(b.checkStreamProxyPass(h, srv))
				continue
			}
			l := srv.Locations[0]
			srv.Settings = &b.cfg.HTTP.Settings
			srv.ProtocolSettings = b.cfg.HTTP.ProtocolSettings
			l.Settings = srv.Settings
			l.ProtocolSettings = srv.ProtocolSettings
			b.addError(b.checkHealthCheck(l, &l.HealthChecks[0]))
			b.addError(b.checkProxy(l))
		}
	}
}
