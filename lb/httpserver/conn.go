package httpserver

import (
	"fmt"
	"net"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/wire"
)

// conn is an HTTP client connection.
type conn struct {
	client.Conn
	front         *Front
	listenAddress *site.Address // the listen address, in the configuration generation that the connection last used
	sniServer     *site.Server  // the server selected by SNI, in the configuration generation that the connection last used

	// keepaliveTimeout is the keepalive_timeout of the last request's location.
	keepaliveTimeout time.Duration

	exchange          *http1Exchange        // the active or partly received request; nil while idle
	readCallback      func(fd uintptr) bool // the method value c.onReadable, created only once
	nextStep          connStep              // what the connection does after its read callback returns
	inReadCallback    bool                  // the read callback is running
	usedConcurrently  bool                  // other goroutines may use the connection, for example to upload a request body
	idleDeadlineSet   bool                  // the idle timeout is running while the connection waits for its next request
	closeWithRST      bool                  // close with a TCP RST
	responseTruncated bool                  // the last response is incomplete, so the close must not look like its normal end
	// plainHTTPOnTLSPort is set if plaintext HTTP arrived on a TLS port.
	plainHTTPOnTLSPort  bool
	proxyHops           uint8  // how often weir has proxied the connection to its own listeners; see connpool.Hop
	requestCount        uint32 // requests on this connection, including the current one
	lastWaitStartMillis uint32 // when the connection last began to wait for a request, in milliseconds on the wire.Now clock
}

// newConn wraps an accepted connection.
func (f *Front) newConn(nc net.Conn, socket *listen.Socket) (*conn, error) {
	c := &conn{front: f}
	c.readCallback = c.onReadable
	err := c.Init(f.clients, nc, socket)
	c.SetPacer(f.pacer)
	return c, err
}

// attachConfigGeneration looks up the connection's listen address in configuration generation g. It returns false if g cannot
// serve the connection, which must then be closed.
func (c *conn) attachConfigGeneration(g *site.Generation) bool {
	if c.ConfigGeneration == uint32(g.Number) && !c.listenAddress.IsNarrow() {
		return true
	}
	addr := g.FindAddress(c.Listener, c.LocalNetAddr())
	if addr == nil || (c.listenAddress != nil && addr.TLS != c.listenAddress.TLS) {
		c.narrowConfig() // its open requests may last long
		return false
	}
	if c.listenAddress != nil && c.sniServer != nil {
		next, _, err := addr.ServerForSNI(sniName(&c.ConnInfo))
		if err != nil || !c.sniServer.TLS.SameClientAuth(next.TLS) {
			c.narrowConfig()
			return false
		}
		c.sniServer = next
	}
	c.listenAddress = addr
	c.ConfigGeneration = uint32(g.Number)
	return true
}

func (c *conn) attachCurrentConfig() bool {
	g := c.front.acquireGeneration()
	defer g.Release()
	return c.attachConfigGeneration(g)
}

// server returns the server selected by SNI, or else the default server, in the configuration generation that the
// connection last used.
func (c *conn) server() *site.Server {
	if c.sniServer != nil {
		return c.sniServer
	}
	return c.listenAddress.DefaultServer
}

// keepaliveLimitReached reports whether an HTTP/2 or HTTP/3 connection has reached keepalive_requests or keepalive_time.
func (c *conn) keepaliveLimitReached() bool {
	conf := c.listenAddress.DefaultServer.DefaultLocation.Conf
	return uint64(c.requestCount) >= uint64(conf.KeepaliveRequests) ||
		(conf.KeepaliveTime > 0 && c.front.clock.monotonicNanos.Load()-wire.MonoTime(c.Start) >= int64(conf.KeepaliveTime))
}

// logf logs a connection-level error that belongs to no request.
func (c *conn) logf(level errorlog.Level, format string, args ...any) {
	g := c.front.acquireGeneration()
	defer g.Release()
	log := c.front.log
	if c.attachConfigGeneration(g) { // use the default server's log, unless a reload has removed the listen address
		log = c.listenAddress.DefaultServer.DefaultLocation.Log.ForClient(c.Remote)
	}
	if log.Enabled(level) {
		log.Log(level, c.Number, fmt.Sprintf(format, args...)+", client: "+string(c.RemoteText)+", server: "+c.Listener.Name())
	}
}

// close closes the connection. If linger is not nil, its settings control a lingering close.
func (c *conn) close(linger *site.Location) {
	opts := client.CloseOptions{SendRST: c.closeWithRST, ResponseTruncated: c.responseTruncated, UsedByOtherGoroutines: c.usedConcurrently}
	switch {
	case linger != nil:
		opts.LingerTime = linger.Conf.LingeringTime
		opts.LingerTimeout = linger.Conf.LingeringTimeout
	case c.idleDeadlineSet && c.IsDraining():
		// Closing an idle connection during a drain: linger, so that a request already in transit gets EOF instead of a RST.
		opts.LingerTime = closeLingerTime
		opts.LingerTimeout = closeLingerTime
	}
	if c.front.mirrorBytesInFlight.Load() > 0 { // a mirror request keeps its connection in memory
		c.narrowConfig()
	}
	c.CloseWith(opts)
}
