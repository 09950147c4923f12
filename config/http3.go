package config

import (
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// http3Directives returns the HTTP/3 settings. weir does not support HTTP/3, and they would take effect only with
// "listen … quic".
func http3Directives() []directiveSpec {
	return specsForNames(directiveSpec{contexts: inHTTPServer, args: argsAny, state: Ignored, reason: "there is no HTTP/3", silent: true, repeatable: true},
		"http3 http3_hq http3_max_concurrent_streams http3_stream_buffer_size quic_active_connection_id_limit quic_gso quic_host_key quic_retry")
}

// ignoreQUIC ignores "listen … quic" with a warning if the server also listens on TCP, and rejects it otherwise.
func (s *scope) ignoreQUIC(srv *Server) error {
	switch {
	case srv.QUIC.IsZero():
		return nil
	case len(srv.Listens) == 0:
		return srv.QUIC.Errorf(`the "quic" parameter of "listen" is not supported by weir: it has no HTTP/3, and the server has no other port`)
	}
	s.warn(srv.QUIC, `the "quic" parameter of "listen" is not in force yet: there is no HTTP/3`, "clients use the server's TCP ports")
	return nil
}

// stripHTTP3AltSvc removes HTTP/3 from Alt-Svc response headers if the configuration expected weir itself to serve
// HTTP/3.
func (b *builder) stripHTTP3AltSvc() {
	if !slices.ContainsFunc(b.cfg.HTTP.Servers, func(srv *Server) bool { return !srv.QUIC.IsZero() }) {
		return
	}
	stripped := map[*Settings]*Settings{} // preserves sharing of Settings between blocks
	strip := func(s *Settings) *Settings {
		if stripped[s] == nil {
			own := *s
			own.AddHeaders = withoutHTTP3(s.AddHeaders)
			stripped[s] = &own
		}
		return stripped[s]
	}
	for _, srv := range b.cfg.HTTP.Servers {
		srv.Settings = strip(srv.Settings)
	}
	for _, l := range b.locations() {
		l.Settings = strip(l.Settings)
	}
}

// withoutHTTP3 returns list with the HTTP/3 services removed from Alt-Svc (RFC 7838, 3).
func withoutHTTP3(list []AddHeader) []AddHeader {
	var filtered []AddHeader
	for _, h := range list {
		if ascii.EqualFold(h.Name, "Alt-Svc") {
			services := slices.DeleteFunc(strings.Split(h.Value.Value, ","), func(s string) bool {
				s = ascii.TrimSpace(s)
				return strings.HasPrefix(s, "h3") || strings.HasPrefix(s, "quic=")
			})
			if h.Value.Value = ascii.TrimSpace(strings.Join(services, ",")); h.Value.Value == "" {
				continue
			}
		}
		filtered = append(filtered, h)
	}
	return filtered
}
