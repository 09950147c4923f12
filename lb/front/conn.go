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

// conn is one client's connection.
type conn struct {
	client.Conn
	front   *Front
	address *site.Address // of the generation seen last
	sni     *site.Server  // the virtual server of the handshake, as of the generation seen last

	// keepFor is the keepalive_timeout of the last request's location.
	keepFor time.Duration

	exchange *http1Exchange        // the request in work or partly received; nil while idle
	ready    func(fd uintptr) bool // c.readable, bound once
	next     step                  // with which the callback has ended
	inside   bool                  // it runs
	shared   bool                  // a request was served aside, where other goroutines may use the connection
	waiting  bool                  // the wait for the next request has begun, and its end is set
	reset    bool                  // it is closed so that the kernel forgets it at once
	cut      bool                  // the last reply was not completed, which the client must see
	// misdirected: plain HTTP came where TLS is spoken
	misdirected bool
	requests    uint32 // so far, the one in work included
}

// newConn wraps an accepted connection.
func (f *Front) newConn(nc net.Conn, socket *listen.Socket) (*conn, error) {
	c := &conn{front: f}
	c.ready = c.readable
	return c, c.Init(f.clients, nc, socket)
}

// locate finds the virtual servers of the connection's address in a
// generation; false where that has none, so that the connection must end.
func (c *conn) locate(g *site.Generation) bool {
	if c.Generation == uint32(g.Number) {
		return true
	}
	site := g.Find(c.Listener, c.Stream.Conn().LocalAddr())
	if site == nil || c.address != nil && site.TLS != c.address.TLS {
		return false
	}
	if c.address != nil && c.sni != nil {
		next, _, err := site.Named(c.askedName())
		if err != nil || !c.sni.TLS.SameClients(next.TLS) {
			return false
		}
		c.sni = next
	}
	c.address, c.Generation = site, uint32(g.Number)
	return true
}

// place finds the connection a place in the current generation.
func (c *conn) place() bool {
	g := c.front.acquire()
	defer g.Release()
	return c.locate(g)
}

// complain logs what ended a connection before its request was read.
func (c *conn) complain(level errorlog.Level, format string, args ...any) {
	g := c.front.acquire()
	defer g.Release()
	log := c.front.log
	if c.locate(g) { // else its address was dropped meanwhile, and its log with it
		log = c.address.Default.Own.Log
	}
	if log.Enabled(level) {
		log.Log(level, c.Number, fmt.Sprintf(format, args...)+", client: "+string(c.RemoteText)+", server: "+c.Listener.Name())
	}
}

// close ends the connection; with linger what the client still sends is read
// for a while.
func (c *conn) close(linger *site.Location) {
	how := client.Ending{Reset: c.reset, Cut: c.cut, Shared: c.shared}
	switch {
	case linger != nil:
		how.Linger, how.Silence = linger.Conf.LingeringTime, linger.Conf.LingeringTimeout
	case c.waiting && c.Leaving(): // a request that is on its way sees the end, not a reset
		how.Linger, how.Silence = farewell, farewell
	}
	c.End(how)
}
