package observability

import (
	"crypto/tls"
	"fmt"
	"testing"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/upstream"
)

func awaitOutcomes(t *testing.T, b *lbtest.Balancer, kind outcome.TrafficKind, want outcome.Sample) {
	t.Helper()
	lbtest.Await(t, func() bool { return b.Outcomes()[kind] == want },
		func() string { return fmt.Sprintf("got %+v, want %+v", b.Outcomes()[kind], want) })
}

func TestMalformedRequestsAreNotServerErrors(t *testing.T) {
	t.Parallel()
	backend := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(501, "") })
	b := lbtest.Start(t, "http { upstream app { server "+backend.Addr()+"; } upstream next { server "+backend.Addr()+`; }
		server { listen 127.0.0.1:8080; location / { return 200; } location /closed { return 444; } location /missing { return 404; }
		location /failing { return 503; } location /app { proxy_pass http://app; } } }`)
	plan := canary.Plan{Upstream: "app", To: "next", Percent: 100}
	b.SetCanaryReleases([]canary.Plan{plan})
	for _, request := range []string{
		"GET / HTTP/1.1",
		"GET /failing HTTP/1.1", "GET /app HTTP/1.1",
		"GET / HTTP/9.9", "POST / HTTP/1.1\r\nTransfer-Encoding: zip", "GET /\x00 HTTP/1.1", "SCAN /app HTTP/1.1",
		"GET /closed HTTP/1.1", "GET /missing HTTP/1.1",
	} {
		c := b.Dial(fixture.Addr)
		c.Send(request + "\r\nHost: a\r\nConnection: close\r\n\r\n")
		c.ReadAll()
	}
	awaitOutcomes(t, b, outcome.Requests, outcome.Sample{Served: 1, Errors: 2, Rejected: 6, Malformed: 3})
	if s := b.CanarySamples(plan)[canary.Canary]; s.Errors != 1 || s.Rejected != 1 || s.Requests() != 2 {
		t.Errorf("the release counts %d errors and %d rejections in %d requests", s.Errors, s.Rejected, s.Requests())
	}
}

func TestMissingCertificateIsAServerError(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `http { server { listen 127.0.0.1:8443 ssl; listen 127.0.0.1:8443 quic; ssl_certificate managed:shop; }
		server { listen 127.0.0.1:8443 ssl; server_name any; ssl_certificate managed:$ssl_server_name; } }
		stream { server { listen 127.0.0.1:8444 ssl; ssl_certificate managed:shop; return a; } }`)
	for _, addr := range []string{"127.0.0.1:8443", "127.0.0.1:8444"} {
		fixture.ServedCertificate(b, addr, "shop")
		garbage := b.Dial(addr)
		garbage.Send("\x01\x02\x03\x04\x05\x06")
		garbage.AwaitClose()
	}
	fixture.ServedCertificate(b, "127.0.0.1:8443", "any")
	if _, err := b.DialHTTP3With("127.0.0.1:8443", &tls.Config{InsecureSkipVerify: true}, &quic.Config{}); err == nil {
		t.Error("a QUIC handshake succeeded without a certificate")
	}
	awaitOutcomes(t, b, outcome.Handshakes, outcome.Sample{Errors: 3, Rejected: 3, Malformed: 2})
	awaitOutcomes(t, b, outcome.Sessions, outcome.Sample{Rejected: 2})
}

func TestInvalidClientHelloIsMalformed(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `http { server { listen 127.0.0.1:8443 ssl; ssl_certificate managed:shop; } }`)
	for _, record := range []string{
		"\x16\x03\x01\x00\x05\x01\x00\x00\x01x", // too short
		"\x16\x03\x01\x00\x04\x63\x00\x00\x00",  // an unknown message
		"\x16\x03\x01\x00\x04\x0e\x00\x00\x00",  // a server's message
		"\x16\x03\x01\x00\x05hello",             // a message above the size limit
		"\x16\x03\x01\xff\xff",                  // a record above the size limit
	} {
		c := b.Dial("127.0.0.1:8443")
		c.Send(record)
		c.ReadAll()
	}
	awaitOutcomes(t, b, outcome.Handshakes, outcome.Sample{Rejected: 5, Malformed: 5})
}

func TestStreamOutcomes(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `stream { server { listen 127.0.0.1:8081; return a; } server { listen 127.0.0.1:8082; deny all; return a; }
		server { listen 127.0.0.1:8083; return ""; } server { listen 127.0.0.1:8084; proxy_pass unix:/nonexistent/app.sock; } }`)
	for port := 8081; port <= 8084; port++ {
		b.Dial(fmt.Sprint("127.0.0.1:", port)).ReadAll()
	}
	awaitOutcomes(t, b, outcome.Sessions, outcome.Sample{Served: 1, Errors: 1, Rejected: 2})
}

func TestEjectedServerServesWhenTheOthersRefuse(t *testing.T) {
	t.Parallel()
	ejected := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "") }).Addr()
	app := "upstream app { outlier_detection; server " + ejected + "; server unix:/nonexistent/a max_fails=0; server unix:/nonexistent/b; }"
	b := lbtest.Start(t, "http { "+app+" server { listen 127.0.0.1:8080; location / { proxy_pass http://app; } } }"+
		"stream { "+app+" server { listen 127.0.0.1:8081; proxy_pass app; } }")
	for _, conf := range b.UpstreamConfigs() {
		b.Upstream(conf.Key()).SetEjections([]upstream.Ejection{{Addr: ejected}})
	}
	for _, addr := range []string{fixture.Addr, fixture.Addr, "127.0.0.1:8081", "127.0.0.1:8081"} {
		if r := b.Get(addr, "/"); r.Status != 200 {
			t.Errorf("%s: %s", addr, r)
		}
	}
}
