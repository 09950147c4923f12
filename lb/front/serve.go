package front

import (
	"errors"
	"net"
	"os"
	"runtime/debug"
	"syscall"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/wire"
)

// serve is the story of one connection: accept → handshake → requests. What
// follows a handshake runs on a goroutine of its own, for a handshake takes a
// stack several times as large as a connection needs that rests afterwards; the
// goroutine that has it shakes hands with the next client.
func (f *Front) serve(nc net.Conn, socket *listen.Socket) {
	if f.other != nil && f.other(nc, socket) {
		return
	}
	c, err := f.newConn(nc, socket)
	if err != nil {
		f.log.Logf(errorlog.Alert, 0, "%v", err)
		_ = nc.Close() // it was never used
		f.clients.Enter(nil)
		return
	}
	if !f.clients.Enter(&c.Conn) {
		_ = c.Close() // it was never used
		return
	}
	switch {
	case !c.begin():
		f.clients.Leave(&c.Conn)
	case c.Stream.TLS() != nil:
		go c.converse()
	default:
		c.converse()
	}
}

// begin reads what comes before the first request: the PROXY header, and the
// handshake. It returns false when the connection has ended.
func (c *conn) begin() bool {
	defer c.survive()
	// The generation that accepts decides about TLS and the PROXY header.
	g := c.front.acquire()
	known := c.locate(g)
	proxied := known && c.address.ProxyProtocol
	secure := known && c.address.TLS
	g.Release()
	if !known {
		_ = c.Close() // its address was dropped while it was being accepted
		return false
	}
	c.WriteWithin(c.address.Default.Own.Conf.SendTimeout)
	if proxied {
		if err := c.ReadProxy(c.address.Default.Conf.ClientHeaderTimeout, c.place); err != nil {
			c.proxyHeaderFailed(err)
			c.close(nil)
			return false
		}
	}
	if secure {
		err := c.handshake()
		c.countHandshake(err)
		if err != nil {
			c.handshakeFailed(err)
			c.close(nil)
			return false
		}
	}
	return true
}

// converse is the connection's life from its first request on.
func (c *conn) converse() {
	c.Begun()
	c.ReadWithin(wire.Now(), c.address.Default.Conf.ClientHeaderTimeout)
	c.converseOn()
}

// step is what a connection of HTTP/1 does next.
type step uint8

const (
	stepRead  step = iota // wait for requests, and serve those that are here whole
	stepAside             // serve one that is not
	stepPark              // go on waiting without a goroutine
	stepHTTP2             // the client has begun with its preface
	stepClose
)

// converseOn serves requests, one after the other, and closes the connection;
// or it parks it, to be called again when something comes.
func (c *conn) converseOn() {
	parked := false
	defer func() {
		if !parked {
			c.front.clients.Leave(&c.Conn)
		}
	}()
	defer c.survive()
	if c.agreedHTTP2() {
		parked = c.serveHTTP2(nil)
		return
	}
	c.OnPause(wire.Now(), probeAfter, nil) // one that was unparked for nothing is parked again
	for next := stepRead; next != stepClose; {
		switch next {
		case stepRead:
			next = c.serveInside()
		case stepAside:
			next = c.serveAside()
		case stepPark:
			if parked = c.Park(c.front.watcher, c.converseOn); parked {
				return // another goroutine may have it already
			}
			c.OnPause(wire.Now(), probeAfter, nil) // to try again
			next = stepRead
		case stepHTTP2:
			parked = c.serveHTTP2(c.exchange.in[:c.exchange.end])
			return
		}
	}
	var linger *site.Location
	if c.exchange != nil {
		linger = c.exchange.lingering()
		c.front.putExchange(c.exchange)
		c.exchange = nil
	}
	c.close(linger)
}

// proxyHeaderFailed logs why it is not known for whom a connection stands.
func (c *conn) proxyHeaderFailed(err error) {
	switch {
	case errors.Is(err, wire.ErrInterrupted): // the connection was not needed any more
	case errors.Is(err, wire.ErrTimeout), errors.Is(err, os.ErrDeadlineExceeded):
		c.complain(errorlog.Info, "client timed out (110: Connection timed out) while reading PROXY protocol")
	default:
		c.complain(errorlog.Error, "broken header: %v while reading PROXY protocol", err)
	}
}

// survive keeps a fault in weir itself from ending more than the connection
// that met it.
func (c *conn) survive() {
	if fault := recover(); fault != nil {
		c.front.log.Logf(errorlog.Alert, c.Number, "connection given up after a fault in weir: %v\n%s", fault, debug.Stack())
		_ = c.Close() // whatever state it is in
		if c.exchange != nil {
			c.exchange.uncount()
			c.exchange.leave()
		}
	}
}

// serveInside serves requests inside one read callback, which waits between them
// and may last as long as the connection (see package wire).
func (c *conn) serveInside() step {
	c.inside = true
	err := c.Serve(c.ready)
	c.inside = false
	if err == nil && c.next == stepPark {
		return stepPark
	}
	c.MarkBusy()
	if err != nil {
		return c.interrupted(err)
	}
	return c.next
}

// serveAside serves a request whose body is still to come, or that may leave
// HTTP, outside of the callback, where its connection can be read; and those that
// came together with it.
func (c *conn) serveAside() step {
	c.shared = true
	if !c.serveRequest() {
		return stepClose
	}
	c.ReadWithin(wire.Now(), 0) // the last limit may have passed; the callback sets the next
	return c.serveInput()
}

// readable is the callback of serveInside; false waits for bytes, true leaves it for c.next.
func (c *conn) readable(fd uintptr) bool {
	if c.next = c.readInput(fd); c.next == stepRead {
		c.next = c.prepareWait()
	}
	return c.next != stepRead
}

// readInput reads all that has arrived, and serves it.
func (c *conn) readInput(fd uintptr) step {
	if c.exchange == nil {
		c.exchange = c.front.takeExchange()
	}
	x := c.exchange
	for {
		room := x.room(c.address.MaxHead())
		if room == nil {
			return c.serveInput() // too large: parsing says how
		}
		n, err := c.ReadNow(fd, room)
		if err == syscall.EAGAIN {
			return stepRead
		}
		if err != nil {
			c.hungUp(err)
			return stepClose
		}
		c.MarkBusy()
		c.waiting = false
		x.end += n
		if next := c.serveInput(); next != stepRead || c.Drained(n, len(room)) {
			return next
		}
	}
}

// serveInput parses what has been read, and serves the requests that are whole.
func (c *conn) serveInput() step {
	x := c.exchange
	if c.requests == 0 {
		switch whole, part := c.startsHTTP2(x.in[:x.end]); {
		case whole:
			return stepHTTP2
		case part:
			return stepRead
		}
	}
	for x.end > 0 {
		g := c.front.acquire()
		if !c.locate(g) {
			g.Release()
			return stepClose
		}
		x.begin(c, g)
		n, bad := c.address.ParseRequest(&x.r, x.in[:x.end])
		if n == 0 && bad == nil { // the rest of the head is still to come
			c.requests--
			g.Release()
			return stepRead
		}
		if bad != nil {
			x.accept(x.end) // what there is of it can be logged; nothing follows
			x.cutOff = c.requests == 1 && bad.Status == 400 && len(x.r.Head.Fields) == 0 && c.mayPreface()
			x.refuse(bad)
			x.finish()
			return stepClose
		}
		x.accept(n)
		if !x.whole() {
			return stepAside
		}
		if !c.serveRequest() {
			return stepClose
		}
	}
	return stepRead
}

// serveRequest takes one request through the chain and to the log. It returns
// false when the connection ends.
func (c *conn) serveRequest() bool {
	x := c.exchange
	x.count()
	x.handle()
	x.uncount()
	return x.finish()
}

// accept notes what of the input is the request's head, and readies its body.
func (x *http1Exchange) accept(n int) {
	r := &x.r
	x.c.front.requests.Add(1)
	r.Head.Buf = x.in[:n:n]
	x.pos = n
	x.c.front.endHead(x)
	x.body.Reset(r.Body.Framing, r.Body.Length, &r.Body.Trailers, &x.c.address.Default.Limits)
	r.Body.Source = x
}

// whole tells whether the request can be served without reading further.
func (x *http1Exchange) whole() bool {
	r := &x.r
	if r.Head.Has(request.FieldUpgrade) || r.Verb == request.VerbConnect {
		return false
	}
	switch r.Body.Framing {
	case request.FramingNone:
		return true
	case request.FramingLength:
		return r.Body.Length <= int64(x.end-x.pos)
	}
	return false
}

// finish ends a request: its body's rest is read or given up, the log written,
// the generation let go. It tells whether the connection can go on.
func (x *http1Exchange) finish() bool {
	if x.left {
		x.r.LogError(errorlog.Info, errLeft.Error())
	}
	if x.stalled {
		x.r.LogError(errorlog.Info, stalledReply)
		x.timedOut()
	}
	x.putOut()
	x.uncancel()
	keep := x.keep && x.r.Reply.Completed && !x.r.Reply.Broken
	if keep && !x.body.Done() {
		keep = x.drain()
	}
	x.postAction()
	x.log()
	x.r.Body.Release()
	x.c.reset, x.c.cut = x.c.reset || x.reset, x.r.Reply.Broken
	x.leave()
	if !keep {
		return false
	}
	x.advance()
	return true
}
