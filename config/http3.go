package config

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// HTTP3 holds the settings of HTTP/3 and QUIC.
type HTTP3 struct {
	Off              bool  // set by "http3 off"
	MaxStreams       int   // http3_max_concurrent_streams
	StreamBufferSize int64 // http3_stream_buffer_size
	Retry            bool  // quic_retry
	GSOOff           bool  // set by "quic_gso off"
	EarlyData        bool  // ssl_early_data
	HostKeyFile      string
	HostKeyPos       Pos
}

func defaultHTTP3() HTTP3 { return HTTP3{MaxStreams: 128, StreamBufferSize: 64 << 10} }

const (
	maxHTTP3Streams          = 1 << 20
	maxHTTP3StreamBufferSize = 1 << 30
)

// http3Directives returns the directives of HTTP/3 and QUIC.
func http3Directives() []directiveSpec {
	spec := func(name string, args argSpec, apply directiveSetter) directiveSpec {
		return directiveSpec{name: name, allowedContexts: inHTTPServer, allowedArgs: args, apply: apply}
	}
	earlyData := spec("ssl_early_data", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.serverSettings.HTTP3.EarlyData }))
	earlyData.nginxDifference = "early data (0-RTT) is accepted only over HTTP/3"
	return slices.Concat(
		[]directiveSpec{
			spec("http3", argsFlag, invertedFlagSetter(func(s *blockScope) *bool { return &s.serverSettings.HTTP3.Off })),
			spec("http3_max_concurrent_streams", args1, boundedNumberSetter(1, maxHTTP3Streams, func(s *blockScope) *int {
				return &s.serverSettings.HTTP3.MaxStreams
			})),
			spec("http3_stream_buffer_size", args1, setHTTP3StreamBufferSize),
			spec("quic_retry", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.serverSettings.HTTP3.Retry })),
			spec("quic_gso", argsFlag, invertedFlagSetter(func(s *blockScope) *bool { return &s.serverSettings.HTTP3.GSOOff })),
			spec("quic_host_key", args1, confFileSetter(func(s *blockScope) (*string, *Pos) {
				return &s.serverSettings.HTTP3.HostKeyFile, &s.serverSettings.HTTP3.HostKeyPos
			})).withSecret(keyFileFrom(0)),
			earlyData,
			{name: "http3_hq", allowedContexts: inHTTPServer, allowedArgs: argsFlag, supportLevel: NotImplemented,
				supportNote: "HTTP/0.9 over QUIC, which only interoperability tests use, is not implemented"},
			{name: "quic_active_connection_id_limit", allowedContexts: inHTTPServer, allowedArgs: args1, supportLevel: NotImplemented,
				supportNote: "the limit is always 4"},
		},
		ignoredSpecs(InMain, argsFlag, "weir routes QUIC packets by connection ID without eBPF", nil, "quic_bpf"),
	)
}

func setHTTP3StreamBufferSize(s *blockScope, d *Directive) error {
	n, ok := parseSize(d.Args[0])
	if !ok || n == 0 {
		return directiveError(d, "invalid value")
	}
	if n > maxHTTP3StreamBufferSize {
		return directiveError(d, "value is too large")
	}
	s.serverSettings.HTTP3.StreamBufferSize = n
	return nil
}

// ListensOnTCP reports whether clients can reach the server without QUIC.
func (srv *Server) ListensOnTCP() bool {
	return slices.ContainsFunc(srv.Listens, func(l Listen) bool { return !l.UDP })
}

// moveQUICListensLast moves the QUIC addresses to the end of srv.Listens, because statistics name a server after its
// first address.
func (srv *Server) moveQUICListensLast() {
	slices.SortStableFunc(srv.Listens, func(a, b Listen) int {
		switch {
		case a.QUIC == b.QUIC:
			return 0
		case a.QUIC:
			return 1
		}
		return -1
	})
}

// checkQUIC checks the "listen … quic" directives. Weir versions without HTTP/3 ignored them if the server also
// listened on TCP. So that such a configuration still starts, an error in them only disables HTTP/3.
func (b *builder) checkQUIC() {
	h := b.cfg.HTTP
	if !slices.ContainsFunc(h.Servers, func(srv *Server) bool { return !srv.QUIC.IsZero() }) {
		h.discardHTTP3Settings()
		return
	}
	err, invalid := errors.AsType[*Error](b.checkQUICAddresses())
	if !invalid {
		return
	}
	if slices.ContainsFunc(h.Servers, func(srv *Server) bool { return !srv.ListensOnTCP() }) {
		b.addError(err)
	} else {
		b.warn(Pos{File: err.File, Line: err.Line}, "HTTP/3 is disabled: "+err.Msg, "clients will use the TCP ports")
	}
	for _, srv := range h.Servers {
		srv.Listens = slices.DeleteFunc(srv.Listens, func(l Listen) bool { return l.QUIC })
	}
	h.discardHTTP3Settings()
	b.stripHTTP3AltSvc()
}

// discardHTTP3Settings discards the HTTP/3 settings of a block without QUIC addresses, so that they have no effect.
func (h *HTTP) discardHTTP3Settings() {
	h.HTTP3 = defaultHTTP3()
	for _, srv := range h.Servers {
		srv.HTTP3 = defaultHTTP3()
	}
}

// checkQUICAddresses returns the first error in the QUIC addresses, or in how servers share them.
func (b *builder) checkQUICAddresses() (err error) {
	report := func(e error) { err = cmp.Or(err, e) }
	for _, srv := range b.cfg.HTTP.Servers {
		report(srv.firstQUICListenErr)
		srv.firstQUICListenErr = nil
	}
	for _, a := range listenAddresses(b.cfg.HTTP, func(l *Listen) bool { return l.QUIC }, report) {
		report(a.checkCertificates("quic"))
		if l := a.firstListen; b.cfg.Stream != nil && slices.ContainsFunc(b.cfg.Stream.Servers, func(srv *Server) bool {
			return slices.ContainsFunc(srv.Listens, l.overlapsUDP)
		}) {
			report(l.Pos.Errorf("a duplicate listen %s: the address is already used in the stream block", l.Key()))
		}
	}
	return err
}

// overlapsUDP reports whether other is a UDP address that would share a socket with l.
func (l *Listen) overlapsUDP(other Listen) bool {
	a := l.Addr.Addr()
	b := other.Addr.Addr()
	samePort := other.UDP && l.Port == other.Port
	sameHostAndFamily := l.Host == other.Host && a.Is4() == b.Is4()
	addressesOverlap := a == b || a.IsUnspecified() || b.IsUnspecified()
	return samePort && sameHostAndFamily && addressesOverlap
}

// stripHTTP3AltSvc removes HTTP/3 from Alt-Svc response headers.
func (b *builder) stripHTTP3AltSvc() {
	stripped := map[*Settings]*Settings{} // maps each Settings to its stripped copy, so that shared Settings stay shared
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
	for _, l := range b.allLocations() {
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
			h.Value.Value = ascii.TrimSpace(strings.Join(services, ","))
			if h.Value.Value == "" {
				continue
			}
		}
		filtered = append(filtered, h)
	}
	return filtered
}
