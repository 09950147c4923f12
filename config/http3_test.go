package config

import (
	"slices"
	"strings"
	"testing"
)

const testCertificate = "ssl_certificate c; ssl_certificate_key k; "

func TestListenQUIC(t *testing.T) {
	t.Parallel()
	cfg, err := loadText(`http { ` + testCertificate + `quic_retry on; http3_max_concurrent_streams 7;
		server { listen 443 quic reuseport; listen 443 ssl; http3_stream_buffer_size 1m; quic_gso off; ssl_early_data on; add_header Alt-Svc h3=:443; }
		server { listen 443 quic; server_name b; http3 off; } }`)
	if err != nil || len(cfg.Warnings) > 0 {
		t.Fatal(err, cfg.Warnings)
	}
	a, b := cfg.HTTP.Servers[0], cfg.HTTP.Servers[1]
	if len(a.Listens) != 2 || a.Listens[0].QUIC || !a.Listens[1].QUIC ||
		a.Listens[1].Key() != "0.0.0.0:443 udp" || len(b.Listens) != 1 || len(a.AddHeaders) != 1 {
		t.Errorf("listens %+v and %+v, headers %v", a.Listens, b.Listens, a.AddHeaders)
	}
	if want := (HTTP3{MaxStreams: 7, StreamBufferSize: 1 << 20, Retry: true, GSOOff: true, EarlyData: true}); a.HTTP3 != want {
		t.Errorf("first server: %+v", a.HTTP3)
	}
	if want := (HTTP3{Off: true, MaxStreams: 7, StreamBufferSize: 64 << 10, Retry: true}); b.HTTP3 != want {
		t.Errorf("second server: %+v", b.HTTP3)
	}
}

// An invalid QUIC address is an error only if a server depends on it. Versions without HTTP/3 ran the other configurations.
func TestInvalidListenQUIC(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ server, rest, want string }{
		{"listen 443 quic;", "}", `no "ssl_certificate" is defined for the "listen ... quic" directive`},
		{testCertificate + "listen 443 quic ssl;", "}", `"ssl" parameter is incompatible with "quic"`},
		{testCertificate + "listen 443 http2 quic;", "}", `"http2" parameter is incompatible with "quic"`},
		{testCertificate + "listen 443 quic backlog=1;", "}", `"backlog" parameter is incompatible with "quic"`},
		{testCertificate + "listen unix:/a quic;", "}", `"quic" parameter is not supported with unix sockets`},
		{testCertificate + "listen 443 quic; listen 443 quic;", "}", "a duplicate listen 0.0.0.0:443 udp"},
		{testCertificate + "listen 443 quic reuseport;", "server { listen 81; listen 443 quic reuseport; server_name b; } }", "duplicate listen options"},
		{testCertificate + "listen 443 quic;", "} stream { server { listen 127.0.0.1:443 udp; return a; } }", "already used in the stream block"},
	} {
		if _, err := loadText("http { server { " + c.server + " } " + c.rest); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %s", c.server, err, c.want)
		}
		cfg, err := loadText("http { server { listen 80; " + c.server + ` add_header Alt-Svc 'h3=":443"; ma=60, h2="b:443"'; location / { } } ` + c.rest)
		if err != nil {
			t.Errorf("%s with a TCP port: %v", c.server, err)
			continue
		}
		if len(cfg.Warnings) != 1 || !strings.HasPrefix(cfg.Warnings[0].Msg, "HTTP/3 is disabled: ") || !strings.Contains(cfg.Warnings[0].Msg, c.want) {
			t.Errorf("%s with a TCP port: warnings %v", c.server, cfg.Warnings)
		}
		srv := cfg.HTTP.Servers[0]
		if slices.ContainsFunc(srv.Listens, func(l Listen) bool { return l.QUIC }) || srv.Locations[0].AddHeaders[0].Value.Value != `h2="b:443"` {
			t.Errorf("%s with a TCP port: HTTP/3 remains in %v or %v", c.server, srv.Listens, srv.Locations[0].AddHeaders)
		}
	}
}

// Without a QUIC address, the HTTP/3 settings are discarded, and Alt-Svc may refer to a proxy in front.
func TestHTTP3SettingsWithoutQUIC(t *testing.T) {
	t.Parallel()
	cfg, err := loadText("http { ssl_early_data on; server { quic_retry on; add_header Alt-Svc h3=:443; } }")
	if err != nil {
		t.Fatal(err)
	}
	if srv := cfg.HTTP.Servers[0]; cfg.HTTP.HTTP3 != defaultHTTP3() || srv.HTTP3 != defaultHTTP3() || len(srv.AddHeaders) != 1 {
		t.Errorf("settings %+v, headers %v", srv.HTTP3, srv.AddHeaders)
	}
}
