package stream

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/datagram"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/upstream"
)

// A session that panics releases everything. The test provokes panics with a session that has a server but no attempt,
// and, for the copying relay, with TLS but no handshake, which one direction's goroutine hits.
func TestPanicReleasesResources(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"UDP", "TCP", "copied TCP"} {
		pool, err := upstream.NewPool(upstream.Config{Servers: []upstream.Server{{
			Name: "a", Addrs: []upstream.Addr{{Path: "/a"}}, ServerParams: config.ServerParams{Weight: 1, MaxConns: 1},
		}}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		panics := 0
		closed := false
		log := errorlog.NewFuncLogger(errorlog.Alert, func(errorlog.Level, uint64, string) { panics++ })
		s := New(Options{Log: log, Clients: client.NewSet(func(net.Conn, *listen.Socket) {}, func() {})})
		held := &Site{Generation: site.New(1, func() { closed = true })}
		held.Retain()
		held.ConvertToTunnelRef()
		held.Release() // as if replaced by a reload
		f := &udpFlow{
			session: session{
				streams: s,
				site:    held,
				server: &Server{Server: site.Server{
					Conf: &config.Server{Stream: &config.StreamServer{}}, DefaultLocation: &site.Location{Settings: &site.Settings{}},
				}},
				mustReleasePeer: true,
			},
		}
		x := &f.session
		x.attempts.Target = &connpool.UpstreamTarget{PeerPool: &atomic.Pointer[upstream.Pool]{}}
		x.attempts.Target.PeerPool.Store(pool)
		x.attempts.Begin(connpool.RetryLimits{}, nil)
		if _, err := pool.Pick(&x.attempts.PickArgs); err != nil {
			t.Fatal(err)
		}
		if way == "UDP" {
			f.r.Conn = &f.clientInfo
			f.r.Attempts = nil
			if _, ok := f.NextServer(io.EOF); ok || panics != 1 {
				t.Errorf("another server after %d panics: %t", panics, ok)
			}
			f.server.Conf.Stream.SessionDrop = true
			f.attempts.Target = nil
			s.currentSite.Store(held)
			f.route.validatedAgainstGeneration = held.Number
			if !f.ShouldClose() || panics != 2 {
				t.Errorf("the session continues after %d panics", panics)
			}
			panics = 0
			f.OnClose(&datagram.FlowStats{}, nil)
		} else {
			near, far := pair(t)
			behind, server := pair(t)
			c := &conn{session: x}
			if err := c.Init(s.clients, near, nil); err != nil {
				t.Fatal(err)
			}
			c.r.Conn = &c.ConnInfo
			c.upstreamConn, err = connpool.WrapConn(behind)
			if err != nil {
				t.Fatal(err)
			}
			s.clients.Add(&c.Conn)
			if way == "TCP" {
				c.onRelayDone()
			} else {
				c.CaptureFirstBytes(1)
				func() {
					defer c.recoverPanic()
					c.startRelay()
				}()
			}
			for _, end := range []net.Conn{far, server} {
				if _, err := end.Read(make([]byte, 1)); err != io.EOF {
					t.Errorf("a connection is still open: %v", err)
				}
			}
		}
		if n := pool.Status(0).Peers[0].ActiveRequests; n != 0 || panics != 1 || !closed {
			t.Errorf("%s: %d active connections after %d panics, old configuration closed: %t", way, n, panics, closed)
		}
	}
}

// pair returns both ends of a connection.
func pair(t *testing.T) (near, far net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	far, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	near, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = near.Close()
		_ = far.Close()
	})
	if err := far.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return near, far
}
