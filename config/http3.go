package config

import (
	"slices"
	"strings"

	"github.com/weir-lb/weir/config/ascii"
)

// http3Rows are the settings of HTTP/3, which weir does not speak. "listen …
// quic" would put them to work.
func http3Rows() []row {
	return rowsOf(row{in: inHTTPServer, args: argsAny, state: Meaningless, why: "there is no HTTP/3", idle: true, many: true},
		"http3 http3_hq http3_max_concurrent_streams http3_stream_buffer_size quic_active_connection_id_limit quic_gso quic_host_key quic_retry")
}

// passOverQUIC lets a server do without its "listen … quic" where clients
// reach it over TCP, too.
func (s *scope) passOverQUIC(srv *Server) error {
	switch {
	case srv.QUIC.IsZero():
		return nil
	case len(srv.Listens) == 0:
		return srv.QUIC.Errorf(`the "quic" parameter of "listen" is not supported by weir: it has no HTTP/3, and the server has no other port`)
	}
	s.warn(srv.QUIC, `the "quic" parameter of "listen" is not in force yet: there is no HTTP/3`, "clients use the server's TCP ports")
	return nil
}

// withoutHTTP3 takes back what replies say of HTTP/3 where weir itself was to
// speak it.
func (b *builder) withoutHTTP3() {
	if !slices.ContainsFunc(b.cfg.HTTP.Servers, func(srv *Server) bool { return !srv.QUIC.IsZero() }) {
		return
	}
	stripped := map[*Settings]*Settings{} // blocks that share their settings keep doing so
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

// withoutHTTP3 leaves the services out of Alt-Svc that are HTTP/3 (RFC 7838, 3).
func withoutHTTP3(list []AddHeader) []AddHeader {
	var kept []AddHeader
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
		kept = append(kept, h)
	}
	return kept
}
