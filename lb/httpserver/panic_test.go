package httpserver

import (
	"net"
	"testing"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/site"
)

// A request that panics no longer counts as active and releases its generation. Here the panic is caused by a missing
// address.
func TestPanicReleasesRequest(t *testing.T) {
	t.Parallel()
	for name, serve := range map[string]func(c *conn, g *site.Generation){
		"HTTP/1": func(c *conn, g *site.Generation) {
			defer c.recoverPanic()
			c.exchange = newHTTP1Exchange()
			c.exchange.c = c
			c.exchange.gen = g
			c.serveRequest()
		},
		"HTTP/2": func(c *conn, g *site.Generation) {
			x := newHTTP2Exchange()
			x.c = c
			x.gen = g
			x.serve()
		},
	} {
		near, far := tcpPair(t)
		defer func() { _ = far.Close() }()
		panics := 0
		log := errorlog.NewFuncLogger(errorlog.Alert, func(errorlog.Level, uint64, string) { panics++ })
		c := &conn{front: &Front{log: log}}
		if err := c.Stream.Init(near); err != nil {
			t.Fatal(err)
		}
		g := site.New(1, func() {})
		g.Retain()
		serve(c, g)
		g.Release()
		select {
		case <-g.Retired:
		default:
			t.Errorf("%s: the generation was never released", name)
		}
		if n, _ := c.front.countRequests(); n != 0 || panics != 1 {
			t.Errorf("%s: %d active requests after %d panics, want 0 after 1", name, n, panics)
		}
	}
}

// tcpPair returns both ends of a connection.
func tcpPair(t *testing.T) (near, far net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	far, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	near, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return near, far
}
