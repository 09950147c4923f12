package reload

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/lbtest"
)

const (
	proxyHeader = "PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n"
	// slowClientPause outlasts the time that a drain gives an idle connection.
	slowClientPause = client.DrainGracePeriod + 500*time.Millisecond
	slowClientSite  = `events {}
		http { ssl_certificate open.crt; ssl_certificate_key open.key; http2 on; client_header_timeout 1h; lingering_timeout 100ms;
			server { listen 127.0.0.1:8080; listen 127.0.0.1:8443 ssl; listen 127.0.0.1:8443 quic; listen 127.0.0.1:8444 proxy_protocol;
				return 200 ok; } }
		stream { ssl_certificate open.crt; ssl_certificate_key open.key;
			server { listen 127.0.0.1:9443 ssl proxy_protocol; return ok; } }`
)

func mustHandshake(t *testing.T, c *lbtest.Client, protocols ...string) *lbtest.Client {
	t.Helper()
	secure, err := c.TLS(&tls.Config{InsecureSkipVerify: true, NextProtos: protocols})
	if err != nil {
		t.Fatal(err)
	}
	return secure
}

func awaitOpenConns(t *testing.T, b *lbtest.Balancer, want int64) {
	t.Helper()
	lbtest.Await(t, func() bool { return b.OpenClientConns() == want }, b.Errors.String)
}

// A client that connected before the drain gets a response, even if it pauses before each of its steps.
func TestDrainServesConnectedClients(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, drain := range map[string]func(*lbtest.Balancer){
		"node drain": func(b *lbtest.Balancer) { b.SetDraining(true) },
		"shutdown":   (*lbtest.Balancer).MustDrain,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := fixture.StartTLS(t, slowClientSite)
			plain := b.Dial(fixture.Addr)
			secure := b.Dial(fixture.TLSAddr)
			proxied := b.Dial("127.0.0.1:8444")
			stream := b.Dial("127.0.0.1:9443")
			h2 := fixture.NewFramer(t, mustHandshake(t, b.Dial(fixture.TLSAddr), "h2"))
			h3 := b.DialHTTP3(fixture.TLSAddr)
			awaitOpenConns(t, b.Balancer, 6)
			drained := make(chan struct{})
			go func() {
				defer close(drained)
				drain(b.Balancer)
			}()

			<-time.After(slowClientPause)
			secure = mustHandshake(t, secure)
			proxied.Send(proxyHeader)
			stream.Send(proxyHeader)
			<-time.After(slowClientPause)
			for _, c := range []*lbtest.Client{plain, secure, proxied} {
				if r := c.Do(fixture.Get); r.Body != "ok" || r.Header("Connection") != "close" {
					t.Error(r)
				}
				c.Close()
			}
			mustHandshake(t, stream).Expect("ok")
			stream.Close()
			h2.SendHeaders(1, true, "GET /")
			if got := h2.ReadResponse(1); got != "200 ok" {
				t.Errorf("HTTP/2: %s", got)
			}
			fixture.CheckResponse(t, h3.Do(lbtest.HTTP3Request("GET /")), "200 ok")
			h3.AwaitGoAway()
			awaitOpenConns(t, b.Balancer, 0)
			<-drained
		})
	}
}

func TestShutdownLimitsWaitForFirstRequest(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	b := fixture.StartTLS(t, slowClientSite)
	b.Dial(fixture.Addr)
	b.Dial("127.0.0.1:9443")
	fixture.NewFramer(t, mustHandshake(t, b.Dial(fixture.TLSAddr), "h2"))
	b.DialHTTP3(fixture.TLSAddr)
	b.SetDraining(true)
	lbtest.Await(t, func() bool { return b.UnusedClientConns() == 4 }, b.Errors.String)
	b.MustDrain()
}
