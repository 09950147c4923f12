package front

import (
	"fmt"
	"net"
	"time"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/site"
)

// conn is an HTTP client connection.
type conn struct {
	client.Conn
	front   *Front
	address *site.Address // from the last generation bound
	sni     *site.Server  // the server selected by SNI, from the last generation bound

	// keepaliveTimeout is the keepalive_timeout of the last request's location.
	keepaliveTimeout time.Duration

	exchange   *http1Exchange        // the active or partly received request; nil while idle
	ready      func(fd uintptr) bool // c.onReadable, bound once
	next       step                  // the result of the read callback
	inCallback bool                  // the read callback is running
	shared     bool                  // other goroutines may use the connection, as on the blocking path
	waiting    bool                  // waiting for the next request, with the deadline set
	reset      bool                  // close with a TCP RST
	truncated  bool                  // the last response is incomplete, and the client must notice
	// plainOnTLSPort is set if plaintext HTTP arrived on a TLS port.
	plainOnTLSPort bool
	requests       uint32 // including the current one
}

// newConn wraps an accepted connection.
func (f *Front) newConn(nc net.Conn, socket *listen.Socket) (*conn, error) {
	c := &conn{front: f}
	c.ready = c.onReadable
	return c, c.Init(f.clients, nc, socket)
}

// bind looks up the connection's listen address in generation g. It returns false if g cannot serve the connection,
// which must then be closed.
func (c *conn) bind(g *site.Generation) bool {
	if c.Generation == uint32(g.Number) {
		return true
	}
	addr := g.FindAddress(c.Listener, c.Stream.Conn().LocalAddr())
	if addr == nil || c.address != nil && addr.TLS != c.address.TLS {
		return false
	}
	if c.address != nil && c.sni != nil {
		next, _, err := addr.ServerForSNI(c.sniName())
		if err != nil || !c.sni.TLS.SameClientAuth(next.TLS) {
			return false
		}
		c.sni = next
	}
	c.address, c.Generation = addr, uint32(g.Number)
	return true
}

// bindCurrent binds the connection to the current generation.
func (c *conn) bindCurrent() bool {
	g := c.front.acquireGeneration()
	defer g.Release()
	return c.bind(g)
}

// logf logs a connection-level error that belongs to no request.
func (c *conn) logf(level errorlog.Level, format string, args ...any) {
	g := c.front.acquireGeneration()
	defer g.Release()
	log := c.front.log
	if c.bind(g) { // otherwise a reload has removed its address and log
		log = c.address.Default.DefaultLocation.Log
	}
	if log.Enabled(level) {
		log.Log(level, c.Number, fmt.Sprintf(format, args...)+", client: "+string(c.RemoteText)+", server: "+c.Listener.Name())
	}
}

// close closes the connection. If linger is not nil, its settings control a lingering close.
func (c *conn) close(linger *site.Location) {
	opts := client.CloseOptions{Reset: c.reset, Truncated: c.truncated, Shared: c.shared}
	switch {
	case linger != nil:
		opts.Linger, opts.LingerTimeout = linger.Conf.LingeringTime, linger.Conf.LingeringTimeout
	case c.waiting && c.IsDraining(): // a request in flight gets EOF instead of a RST
		opts.Linger, opts.LingerTimeout = closeLingerTime, closeLingerTime
	}
	c.CloseWith(opts)
}
