package connpool_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// server is an HTTP/2 server that reports which connection a request used.
type server struct {
	*httptest.Server
	addr   upstream.Addr
	dialed atomic.Int32
}

func newServer(t *testing.T, secure bool) *server {
	t.Helper()
	s := &server{}
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, _ = fmt.Fprintf(w, "%s %s %s", r.Proto, r.RemoteAddr, body)
	}))
	var p http.Protocols
	p.SetUnencryptedHTTP2(!secure)
	p.SetHTTP2(secure)
	s.Config.Protocols = &p
	s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			s.dialed.Add(1)
		}
	}
	if secure {
		s.EnableHTTP2 = true
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	s.addr.AddrPort = s.Listener.Addr().(*net.TCPAddr).AddrPort()
	return s
}

// roundTrip runs one exchange on a client with a reserved stream.
func roundTrip(t *testing.T, c *http2.Client) string {
	t.Helper()
	s, _, err := c.Open(&http2.ClientRequest{Header: []byte("POST / HTTP/1.1\r\nHost: h\r\n\r\n"), Body: []byte("hello"), BodyComplete: true})
	if err != nil {
		t.Error(err)
		return ""
	}
	defer s.Close()
	s.SetReadTimeout(wire.Now(), 10*time.Second)
	var h request.Header
	var body strings.Builder
	for answered := false; ; {
		if !answered {
			status, err := s.ResponseHeader(&h, nil)
			if err != nil {
				t.Error(err)
				return ""
			}
			answered = status >= 200
		}
		if answered {
			p, done, err := s.Next()
			body.Write(p)
			if done || err != nil {
				return body.String()
			}
		}
		if err := s.Wait(); err != nil {
			t.Error(err)
			return ""
		}
	}
}

func reserveOrDial(t *testing.T, g *connpool.ConnPool, p *upstream.Peer, f *connpool.DialProfile) *http2.Client {
	t.Helper()
	c, _, err := g.ReserveStreamOrDial(t.Context(), p, f, 30*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// eventually waits until ok returns true.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !ok(); runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatal("never: " + what)
		}
	}
}

var generousLimits = connpool.KeepaliveLimits{MaxIdleConns: connpool.AutoPoolSize, MaxRequests: 1000}

func TestSharedConnIsMultiplexed(t *testing.T) {
	t.Parallel()
	for _, secure := range []bool{false, true} {
		s := newServer(t, secure)
		_, peer := poolOf(t, s.addr)
		g := connpool.NewConnPool(generousLimits)
		t.Cleanup(g.Close)
		f := &connpool.DialProfile{}
		if secure {
			f.TLS = &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}
		}
		if g.ReserveStream(peer, f, wire.Now()) != nil {
			t.Error("ReserveStream returned a connection although none exists")
		}
		var all sync.WaitGroup
		for range 50 {
			all.Go(func() {
				c, _, err := g.ReserveStreamOrDial(t.Context(), peer, f, 10*time.Second)
				if err != nil {
					t.Error(err)
					return
				}
				if got := roundTrip(t, c); !strings.HasPrefix(got, "HTTP/2.0 ") || !strings.HasSuffix(got, " hello") {
					t.Errorf("answer %q", got)
				}
			})
		}
		all.Wait()
		if n := s.dialed.Load(); n != 1 {
			t.Errorf("%d connections (TLS: %v)", n, secure)
		}
		c := g.ReserveStream(peer, f, wire.Now())
		if c == nil {
			t.Fatal("the connection is gone")
		}
		roundTrip(t, c)
		if g.ReserveStream(peer, &connpool.DialProfile{ConnReuseKey: "other"}, wire.Now()) != nil {
			t.Error("the connection was reused for another dial profile")
		}
	}
}

// Streams beyond one connection's limit use another connection.
func TestSharedConnStreamLimit(t *testing.T) {
	t.Parallel()
	s := newServer(t, false)
	_, peer := poolOf(t, s.addr)
	g := connpool.NewConnPool(generousLimits)
	t.Cleanup(g.Close)
	f := &connpool.DialProfile{}
	seen := map[*http2.Client]int{}
	for range 300 {
		seen[reserveOrDial(t, g, peer, f)]++
	}
	if len(seen) != 3 {
		t.Errorf("%d connections", len(seen))
	}
	for c, n := range seen {
		for range n {
			consumeReservation(c)
		}
	}
}

func TestSharedLimits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		limits connpool.KeepaliveLimits
		dialed int32
	}{
		{"none", generousLimits, 1},
		{"requests", connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 2}, 2},
		{"time", connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100, MaxLifetime: 1}, 4},
		{"nothing idle", connpool.KeepaliveLimits{MaxRequests: 100}, 4},
	} {
		s := newServer(t, false)
		_, peer := poolOf(t, s.addr)
		g := connpool.NewConnPool(c.limits)
		t.Cleanup(g.Close)
		for range 4 {
			roundTrip(t, reserveOrDial(t, g, peer, &connpool.DialProfile{}))
		}
		if n := s.dialed.Load(); n != c.dialed {
			t.Errorf("%s: %d connections, want %d", c.name, n, c.dialed)
		}
	}
}

func TestSharedSweep(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		limits connpool.KeepaliveLimits
		retire bool
		again  bool
	}{
		{"stays", connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100, IdleTimeout: time.Hour}, false, true},
		{"timeout", connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100, IdleTimeout: 1}, false, false},
		{"peer is gone", generousLimits, true, false},
	} {
		s := newServer(t, false)
		pool, peer := poolOf(t, s.addr)
		g := connpool.NewConnPool(c.limits)
		t.Cleanup(g.Close)
		f := &connpool.DialProfile{}
		roundTrip(t, reserveOrDial(t, g, peer, f))
		if c.retire {
			pool.Retire()
		}
		g.Sweep()
		client := g.ReserveStream(peer, f, wire.Now())
		if (client != nil) != c.again {
			t.Errorf("%s: used again: %v", c.name, client != nil)
		}
		if client != nil {
			consumeReservation(client)
		}
	}
}

// A connection that the peer closed is not reused.
func TestSharedConnClosedByPeer(t *testing.T) {
	t.Parallel()
	s := newServer(t, false)
	_, peer := poolOf(t, s.addr)
	g := connpool.NewConnPool(generousLimits)
	f := &connpool.DialProfile{}
	roundTrip(t, reserveOrDial(t, g, peer, f))
	s.CloseClientConnections()
	eventually(t, "the end is noticed", func() bool {
		c := g.ReserveStream(peer, f, wire.Now())
		if c != nil {
			consumeReservation(c)
		}
		return c == nil
	})
	roundTrip(t, reserveOrDial(t, g, peer, f))
	if n := s.dialed.Load(); n != 2 {
		t.Errorf("%d connections", n)
	}
}

// tlsListener starts a TLS server without ALPN support.
func tlsListener(t *testing.T) netip.AddrPort {
	t.Helper()
	keys := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(keys.Close)
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: keys.TLS.Certificates})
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
				_, _ = io.Copy(io.Discard, c)
				_ = c.Close()
			}()
		}
	}()
	return l.Addr().(*net.TCPAddr).AddrPort()
}

func TestSharedErrors(t *testing.T) {
	t.Parallel()
	silent := tlsListener(t)
	done, cancel := context.WithCancel(t.Context())
	cancel()
	insecure := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}
	for _, c := range []struct {
		name string
		ctx  context.Context
		addr netip.AddrPort
		tls  *tls.Config
		want error
	}{
		{"refused", t.Context(), loopback.RefusingAddr(t), nil, syscall.ECONNREFUSED},
		{"cancelled", done, loopback.RefusingAddr(t), nil, wire.ErrInterrupted},
		{"HTTP/1 only", t.Context(), silent, insecure, connpool.ErrNotHTTP2},
	} {
		_, peer := poolOf(t, upstream.Addr{AddrPort: c.addr})
		g := connpool.NewConnPool(generousLimits)
		if _, _, err := g.ReserveStreamOrDial(c.ctx, peer, &connpool.DialProfile{TLS: c.tls}, time.Second); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// consumeReservation opens the reserved stream and closes it at once.
func consumeReservation(c *http2.Client) {
	if s, _, err := c.Open(&http2.ClientRequest{Header: []byte("GET / HTTP/1.1\r\nHost: a\r\n\r\n"), BodyComplete: true}); err == nil {
		s.Close()
	}
}
