package protocols

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/wire"
)

// minACKDelay is less than any delay of an ACK in Linux, which is 40 ms minus a timer tick.
const minACKDelay = 30 * time.Millisecond

const wholeRequest = "GET / HTTP/1.1\r\nHost: a\r\n\r\n"

// nagleConn is the worst case of Nagle's algorithm: it sends each TLS record alone, once all earlier data is acknowledged.
type nagleConn struct {
	net.Conn
	t         *testing.T
	socket    wire.Socket
	lastWrite time.Time
	stalled   bool // an ACK may have been delayed
}

func newNagleConn(t *testing.T, conn net.Conn) *nagleConn {
	c := &nagleConn{Conn: conn, t: t}
	if err := c.socket.Init(conn); err != nil {
		t.Error(err)
	}
	return c
}

func (c *nagleConn) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		size := len(rest)
		if isRecord := size > 5 && rest[1] == 3; isRecord {
			size = 5 + int(binary.BigEndian.Uint16(rest[3:]))
		}
		if !c.lastWrite.IsZero() && !c.stalled {
			lbtest.Await(c.t, func() bool { return c.socket.UnackedBytes() == 0 }, func() string { return "no ACK" })
			c.stalled = time.Since(c.lastWrite) >= minACKDelay
		}
		c.lastWrite = time.Now()
		if _, err := c.Conn.Write(rest[:size]); err != nil {
			return 0, err
		}
		rest = rest[size:]
	}
	return len(p), nil
}

// expectNoStall needs only one attempt without a stall. A busy machine slows some attempts, but a delayed ACK slows all.
func expectNoStall(t *testing.T, attempt func() (stalled bool)) {
	t.Helper()
	for range 50 {
		if !attempt() {
			return
		}
	}
	t.Error("every connection waited for a delayed ACK")
}

// startTLSBackend calls serve for each connection, before its handshake.
func startTLSBackend(t *testing.T, serve func(net.Conn, *tls.Config)) (addr string) {
	certificate, key := fixture.SelfSigned(t, "backend", fixture.ECKey(t))
	pair, err := tls.X509KeyPair([]byte(certificate), []byte(key))
	if err != nil {
		t.Fatal(err)
	}
	cfg := &tls.Config{Certificates: []tls.Certificate{pair}}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				serve(c, cfg)
			}()
		}
	}()
	return l.Addr().String()
}

func respondInTwoWrites(c net.Conn) {
	_, _ = http.ReadRequest(bufio.NewReader(c)) // the client notices any error
	_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 4\r\n\r\n")
	_, _ = io.WriteString(c, "done")
}

// requestWithNagle sends the parts of a request on a new connection, with TLS unless cfg is nil, and reads the response.
func requestWithNagle(t *testing.T, b *lbtest.Balancer, cfg *tls.Config, parts []string) (stalled bool) {
	nagle := newNagleConn(t, b.Dial(fixture.TLSAddr).Conn)
	defer nagle.Close()
	_ = nagle.SetDeadline(time.Now().Add(lbtest.Timeout))
	var c net.Conn = nagle
	if cfg != nil {
		c = tls.Client(nagle, cfg)
	}
	for _, part := range parts {
		if _, err := io.WriteString(c, part); err != nil {
			t.Fatal(err)
		}
	}
	var response bytes.Buffer
	for !bytes.HasSuffix(response.Bytes(), []byte("done")) {
		if _, err := io.CopyN(&response, c, 1); err != nil {
			t.Fatalf("%v after %q", err, &response)
		}
	}
	return nagle.stalled
}

func TestFirstRequestWaitsForNoDelayedACK(t *testing.T) {
	t.Parallel()
	plain := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Send("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone") }).Addr()
	secure := startTLSBackend(t, func(c net.Conn, cfg *tls.Config) { respondInTwoWrites(tls.Server(c, cfg)) })
	http1Parts := []string{"GET / HTTP/1.1\r\n", "Host: a\r\n", "\r\n"}
	http2Parts := []string{
		http2.Preface,
		"\x00\x00\x00\x04\x00\x00\x00\x00\x00",                      // SETTINGS
		"\x00\x00\x04\x08\x00\x00\x00\x00\x00\x00\x01\x00\x00",      // WINDOW_UPDATE
		"\x00\x00\x00\x04\x01\x00\x00\x00\x00",                      // SETTINGS with ACK
		"\x00\x00\x06\x01\x05\x00\x00\x00\x01\x82\x87\x84\x01\x01a", // HEADERS
	}
	const listen = "server { listen " + fixture.TLSAddr
	const listenTLS = listen + " ssl; ssl_certificate open.crt; ssl_certificate_key open.key;"
	for _, tt := range []struct {
		name, conf string
		alpn       string // empty without TLS
		parts      []string
	}{
		{"HTTP1", "http {" + listenTLS + "return 200 done;", "http/1.1", http1Parts},
		{"HTTP2", "http {" + listenTLS + "http2 on; return 200 done;", "h2", http2Parts},
		{"stream", "stream {" + listenTLS + "proxy_pass " + plain + ";", "http/1.1", http1Parts},
		{"passthrough", "stream {" + listen + "; proxy_pass " + secure + ";", "http/1.1", http1Parts},
		{"plain HTTP1", "http {" + listen + "; return 200 done;", "", http1Parts},
		{"plain HTTP2", "http {" + listen + "; http2 on; return 200 done;", "", http2Parts},
		{"plain stream", "stream {" + listen + "; proxy_pass " + plain + ";", "", http1Parts},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			b := fixture.StartTLS(t, "events {} "+tt.conf+"} }").Balancer
			if tt.alpn == "" {
				expectNoStall(t, func() bool { return requestWithNagle(t, b, nil, tt.parts) })
				return
			}
			for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
				for _, cache := range []tls.ClientSessionCache{nil, tls.NewLRUClientSessionCache(1)} {
					t.Run(fmt.Sprint(tls.VersionName(version), " resumed ", cache != nil), func(t *testing.T) {
						cfg := &tls.Config{InsecureSkipVerify: true, MaxVersion: version, NextProtos: []string{tt.alpn}, ClientSessionCache: cache}
						requestWithNagle(t, b, cfg, tt.parts) // gets the ticket
						expectNoStall(t, func() bool { return requestWithNagle(t, b, cfg, tt.parts) })
					})
				}
			}
		})
	}
}

func TestFirstResponseOfTLSUpstreamWaitsForNoDelayedACK(t *testing.T) {
	t.Parallel()
	stalled := make(chan bool, 1)
	addr := startTLSBackend(t, func(c net.Conn, cfg *tls.Config) {
		nagle := newNagleConn(t, c)
		respondInTwoWrites(tls.Server(nagle, cfg))
		stalled <- nagle.stalled
	})
	for name, conf := range map[string]string{
		"http":   "events {} http { server { listen %s; location / { proxy_pass https://%s; } } }",
		"stream": "events {} stream { server { listen %s; proxy_ssl on; proxy_pass %s; } }",
	} {
		t.Run(name, func(t *testing.T) {
			b := lbtest.Start(t, fmt.Sprintf(conf, fixture.TLSAddr, addr))
			expectNoStall(t, func() bool {
				requestWithNagle(t, b, nil, []string{wholeRequest})
				return <-stalled
			})
		})
	}
}
