package protocols

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// startWebSocketBackend starts a TLS server that switches protocols, greets and echoes.
func startWebSocketBackend(t *testing.T) (addr string) {
	return startTLSBackend(t, func(raw net.Conn, cfg *tls.Config) {
		c := tls.Server(raw, cfg)
		r := bufio.NewReader(c)
		_, _ = http.ReadRequest(r) // the client notices any error
		_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\nhello")
		_, _ = io.Copy(c, r)
	})
}

func webSocketConf(backend, directives string) string {
	return `events {} http { log_format w "$status $body_bytes_sent $uri $cookie_id"; access_log access.log w;
		limit_conn_zone $server_port zone=z:1m;
		server { listen 127.0.0.1:8443 ssl; ssl_certificate open.crt; ssl_certificate_key open.key; ` + directives + `
		location / { proxy_pass https://` + backend + `; proxy_set_header Upgrade websocket; proxy_set_header Connection upgrade; } } }`
}

// openWebSocket sends a header that outgrows the initial input buffer, followed at once by data.
func openWebSocket(t *testing.T, b *fixture.TLSBalancer) *lbtest.Client {
	t.Helper()
	c := b.DialTLS("a", nil)
	c.Send("GET /ws HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nCookie: a=" + strings.Repeat("a", 1500) + "; id=7\r\n\r\nearly")
	if r := c.ReadResponse(); r.Status != 101 {
		t.Fatal(r)
	}
	c.Expect("helloearly")
	return c
}

// The test is not parallel, because it counts the goroutines of the process.
func TestTLSTunnelsHoldNoGoroutine(t *testing.T) {
	const tunnels = 40
	backend := startWebSocketBackend(t)
	for name, conf := range map[string]string{
		"http": webSocketConf(backend, ""),
		"stream": fixture.StreamConf(`server { listen 127.0.0.1:8443 ssl; ssl_certificate open.crt; ssl_certificate_key open.key;
			proxy_ssl on; proxy_pass %s; }`, backend),
	} {
		t.Run(name, func(t *testing.T) {
			b := fixture.StartTLS(t, conf)
			openWebSocket(t, b) // starts the event loops
			before := runtime.NumGoroutine()
			for range tunnels {
				openWebSocket(t, b)
			}
			if added := runtime.NumGoroutine() - before - tunnels; added > tunnels/2 { // the backend has one for each
				t.Errorf("%d tunnels hold %d goroutines", tunnels, added)
			}
		})
	}
}

func TestTLSTunnelStaysActiveThroughReloadAndDrain(t *testing.T) {
	t.Parallel()
	conf := webSocketConf(startWebSocketBackend(t), "limit_conn z 1;")
	b := fixture.StartTLS(t, conf)
	c := openWebSocket(t, b)
	fixture.AwaitClosed(t, "the end of a generation with a tunnel", fixture.Reload(t, b.Balancer, conf))
	second := b.DialTLS("a", nil)
	if r := second.Do(fixture.Get); r.Status != 503 {
		t.Errorf("the tunnel holds no limit_conn slot: %v", r)
	}
	second.Close()
	b.Access.AwaitLines(t, 1)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := b.Drain(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the drain did not wait for the tunnel: %v", err)
	}
	c.Send("late")
	c.Expect("late")
	c.Close()
	if got := b.Access.AwaitLines(t, 2)[1]; got != "101 14 /ws 7" {
		t.Errorf("logged %q", got)
	}
}

func TestIdleTLSTunnelEndsWithCloseNotify(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	b := fixture.StartTLS(t, webSocketConf(startWebSocketBackend(t), "limit_conn z 1; proxy_read_timeout 1s;"))
	c := openWebSocket(t, b)
	if rest, err := io.ReadAll(c.Conn.(*tls.Conn).NetConn()); len(rest) == 0 || err != nil {
		t.Errorf("the connection ended with %q, %v", rest, err)
	}
	openWebSocket(t, b) // the limit_conn slot is free again
}

// Without an Upgrade header, the request is served inside the read callback.
func TestTLSTunnelThatOnlyTheProxyRequested(t *testing.T) {
	t.Parallel()
	c := fixture.StartTLS(t, webSocketConf(startWebSocketBackend(t), "")).DialTLS("a", nil)
	if r := c.Do(fixture.Get); r.Status != 101 {
		t.Fatal(r)
	}
	c.Send("ping")
	c.Expect("helloping")
}
