package protocols

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// recorder records the bytes that a client receives.
type recorder struct {
	net.Conn
	got []byte
}

func (r *recorder) Read(p []byte) (int, error) {
	n, err := r.Conn.Read(p)
	r.got = append(r.got, p[:n]...)
	return n, err
}

// gotCloseNotify reports whether the last record is an alert, which at the end of a session is close_notify. The record
// type is visible up to TLS 1.2.
func (r *recorder) gotCloseNotify() bool {
	var kind byte
	for rest := r.got; len(rest) >= 5; {
		kind = rest[0]
		rest = rest[min(len(rest), 5+int(rest[3])<<8+int(rest[4])):]
	}
	return kind == 21
}

// A client must be able to distinguish a clean close from a truncated connection (RFC 8446, 6.1), as OpenSSL does. A
// truncated response must not look complete.
func TestTLSSessionsEnd(t *testing.T) {
	t.Parallel()
	upstream := lbtest.StartBackend(t, func(c *lbtest.Call) {
		switch c.Target {
		case "/cut":
			c.Send("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n12345")
		case "/endless":
			c.Send("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n12345")
		case "/ws":
			c.Send("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\nhi")
		}
		c.Close()
	})
	conf := `events {} http { ssl_certificate open.crt; ssl_certificate_key open.key; lingering_close off;
		server { listen 127.0.0.1:8443 ssl; http2 on; keepalive_timeout 200ms; client_header_timeout 3s; return 200 ok; }
		server { listen 127.0.0.1:8444 ssl; location / { return 200 ok; }
			location ~ ^/(cut|endless|ws) { proxy_pass http://` + upstream.Addr() + `; proxy_http_version 1.1;
				proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection; } }
	}`
	const timed, lasting = "127.0.0.1:8443", "127.0.0.1:8444"
	for _, tt := range []struct {
		name, addr, alpn, rawRequest string
		cut                          bool
	}{
		{"Connection: close", lasting, "", "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n", false},
		{"HTTP/1.0", lasting, "", "GET / HTTP/1.0\r\n\r\n", false},
		{"bad request", lasting, "", "?\r\n\r\n", false},
		{"response without a length", lasting, "", "GET /endless HTTP/1.0\r\n\r\n", false},
		{"upgraded", lasting, "", "GET /ws HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n", false},
		{"response cut off", lasting, "", "GET /cut HTTP/1.1\r\nHost: a\r\n\r\n", true},
		{"idle", timed, "", "GET / HTTP/1.1\r\nHost: a\r\n\r\n", false},
		{"no request", timed, "", "", false},
		{"HTTP/2, idle", timed, "h2", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00", false},
		{"shutdown", lasting, "", "GET / HTTP/1.1\r\nHost: a\r\n\r\n", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			b := fixture.StartTLS(t, conf)
			wire := &recorder{Conn: b.Dial(tt.addr).Conn}
			cfg := &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}
			if tt.alpn != "" {
				cfg.NextProtos = []string{tt.alpn}
			}
			client := tls.Client(wire, cfg)
			client.SetDeadline(time.Now().Add(lbtest.Timeout))
			if _, err := io.WriteString(client, tt.rawRequest); err != nil {
				t.Fatal(err)
			}
			if tt.name == "shutdown" {
				if _, err := client.Read(make([]byte, 1)); err != nil {
					t.Fatal(err)
				}
				b.MustDrain()
			}
			if _, err := io.ReadAll(client); err != nil && !tt.cut {
				t.Error(err)
			}
			if wire.gotCloseNotify() == tt.cut {
				t.Errorf("close_notify came: %v", tt.cut)
			}
		})
	}
}
