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

// serve handles one connection: accept → handshake → requests. After a TLS handshake it continues on a new goroutine,
// because the handshake grows the stack to several times what an idle connection needs. The goroutine with the large
// stack is reused for the next handshake.
func (f *Front) serve(nc net.Conn, socket *listen.Socket) {
	if f.serveOther != nil && f.serveOther(nc, socket) {
		return
	}
	c, err := f.newConn(nc, socket)
	if err != nil {
		f.log.Logf(errorlog.Alert, 0, "%v", err)
		_ = nc.Close() // it was never used
		f.clients.Add(nil)
		return
	}
	if !f.clients.Add(&c.Conn) {
		_ = c.Close() // it was never used
		return
	}
	switch {
	case !c.setup():
		f.clients.Remove(&c.Conn)
	case c.Stream.TLS() != nil:
		go c.startServing()
	default:
		c.startServing()
	}
}

// setup reads the PROXY header and performs the TLS handshake, if configured. It returns false if the connection has
// been closed.
func (c *conn) setup() bool {
	defer c.recoverPanic()
	// The generation at accept time determines whether TLS and the PROXY protocol are used.
	g := c.front.acquireGeneration()
	bound := c.bind(g)
	proxied := bound && c.address.ProxyProtocol
	secure := bound && c.address.TLS
	g.Release()
	if !bound {
		_ = c.Close() // a reload removed its address during accept
		return false
	}
	c.SetWriteTimeout(c.address.Default.DefaultLocation.Conf.SendTimeout)
	if proxied {
		if err := c.ReadProxyHeader(c.address.Default.Conf.ClientHeaderTimeout, c.bindCurrent); err != nil {
			c.logProxyHeaderError(err)
			c.close(nil)
			return false
		}
	}
	if secure {
		err := c.handshake()
		c.countHandshake(err)
		if err != nil {
			c.logHandshakeError(err)
			c.close(nil)
			return false
		}
	}
	return true
}

// startServing serves the connection from its first request on.
func (c *conn) startServing() {
	c.SetupDone()
	c.SetReadTimeout(wire.Now(), c.address.Default.Conf.ClientHeaderTimeout)
	c.serveLoop()
}

// step is the next action of an HTTP/1 connection.
type step uint8

const (
	stepRead     step = iota // wait for requests and serve those that are fully buffered
	stepBlocking             // serve a request that needs blocking reads
	stepPark                 // keep waiting without a goroutine
	stepHTTP2                // the client sent the HTTP/2 preface
	stepClose
)

// serveLoop serves requests in sequence and then closes the connection. If it parks the connection instead, it is
// called again on resume.
func (c *conn) serveLoop() {
	parked := false
	defer func() {
		if !parked {
			c.front.clients.Remove(&c.Conn)
		}
	}()
	defer c.recoverPanic()
	if c.negotiatedHTTP2() {
		parked = c.serveHTTP2(nil)
		return
	}
	c.OnSlowRead(wire.Now(), idleProbeDelay, nil) // park again after a spurious unpark
	for next := stepRead; next != stepClose; {
		switch next {
		case stepRead:
			next = c.serveInCallback()
		case stepBlocking:
			next = c.serveBlocking()
		case stepPark:
			if parked = c.Park(c.front.watcher, c.serveLoop); parked {
				return // another goroutine may already own it
			}
			c.OnSlowRead(wire.Now(), idleProbeDelay, nil) // retry parking later
			next = stepRead
		case stepHTTP2:
			parked = c.serveHTTP2(c.exchange.in[:c.exchange.end])
			return
		}
	}
	var linger *site.Location
	if c.exchange != nil {
		linger = c.exchange.lingerLocation()
		c.front.putExchange(c.exchange)
		c.exchange = nil
	}
	c.close(linger)
}

// logProxyHeaderError logs a failure to read the PROXY protocol header.
func (c *conn) logProxyHeaderError(err error) {
	switch {
	case errors.Is(err, wire.ErrInterrupted): // closed as an idle connection
	case errors.Is(err, wire.ErrTimeout), errors.Is(err, os.ErrDeadlineExceeded):
		c.logf(errorlog.Info, "client timed out (110: Connection timed out) while reading PROXY protocol")
	default:
		c.logf(errorlog.Error, "broken header: %v while reading PROXY protocol", err)
	}
}

// recoverPanic logs a panic and closes only this connection.
func (c *conn) recoverPanic() {
	if panicValue := recover(); panicValue != nil {
		c.front.log.Logf(errorlog.Alert, c.Number, "connection given up after a fault in weir: %v\n%s", panicValue, debug.Stack())
		_ = c.Close() // whatever state it is in
		if c.exchange != nil {
			c.exchange.markInactive()
			c.exchange.release()
		}
	}
}

// serveInCallback is the fast path. It serves requests inside one read callback, which may last for the life of the
// connection (see package wire).
func (c *conn) serveInCallback() step {
	c.inCallback = true
	err := c.Serve(c.ready)
	c.inCallback = false
	if err == nil && c.next == stepPark {
		return stepPark
	}
	c.MarkBusy()
	if err != nil {
		return c.handleWaitError(err)
	}
	return c.next
}

// serveBlocking is the blocking path, outside the read callback. It serves a request whose body is incomplete or that
// may switch protocols, and then any pipelined requests.
func (c *conn) serveBlocking() step {
	c.shared = true
	if !c.serveRequest() {
		return stepClose
	}
	c.SetReadTimeout(wire.Now(), 0) // the old deadline may have passed; the callback sets the next one
	return c.serveInput()
}

// onReadable is the callback of serveInCallback. It returns false to keep waiting, or true to continue with c.next.
func (c *conn) onReadable(fd uintptr) bool {
	if c.next = c.readInput(fd); c.next == stepRead {
		c.next = c.prepareWait()
	}
	return c.next != stepRead
}

// readInput reads all available data and serves the requests in it.
func (c *conn) readInput(fd uintptr) step {
	if c.exchange == nil {
		c.exchange = c.front.getExchange()
	}
	x := c.exchange
	for {
		space := x.headerReadSpace(c.address.MaxHeaderSize())
		if space == nil {
			return c.serveInput() // the header is too large; the parser reports which limit
		}
		n, err := c.ReadNow(fd, space)
		if err == syscall.EAGAIN {
			return stepRead
		}
		if err != nil {
			c.handleDisconnect(err)
			return stepClose
		}
		c.MarkBusy()
		c.waiting = false
		x.end += n
		if next := c.serveInput(); next != stepRead || c.Drained(n, len(space)) {
			return next
		}
	}
}

// serveInput parses the buffered input and serves the complete requests.
func (c *conn) serveInput() step {
	x := c.exchange
	if c.requests == 0 {
		switch whole, part := c.matchHTTP2Preface(x.in[:x.end]); {
		case whole:
			return stepHTTP2
		case part:
			return stepRead
		}
	}
	for x.end > 0 {
		g := c.front.acquireGeneration()
		if !c.bind(g) {
			g.Release()
			return stepClose
		}
		x.begin(c, g)
		n, bad := c.address.ParseRequest(&x.r, x.in[:x.end])
		if n == 0 && bad == nil { // the header is incomplete
			c.requests--
			g.Release()
			return stepRead
		}
		if bad != nil {
			x.acceptHeader(x.end) // keep the input for logging; no further request is read
			x.requestTruncated = c.requests == 1 && bad.Status == 400 && len(x.r.Header.Fields) == 0 && c.allowsH2C()
			x.rejectMalformed(bad)
			x.finish()
			return stepClose
		}
		x.acceptHeader(n)
		if !x.isFullyBuffered() {
			return stepBlocking
		}
		if !c.serveRequest() {
			return stepClose
		}
	}
	return stepRead
}

// serveRequest runs one request through the phases and logs it. It returns false if the connection must close.
func (c *conn) serveRequest() bool {
	x := c.exchange
	x.markActive()
	x.handle()
	x.markInactive()
	return x.finish()
}

// acceptHeader takes the first n input bytes as the request header and sets up the body decoder.
func (x *http1Exchange) acceptHeader(n int) {
	r := &x.r
	x.c.front.requests.Add(1)
	r.Header.Buf = x.in[:n:n]
	x.pos = n
	x.c.front.endPartialHeader(x)
	x.body.Reset(r.Body.Framing, r.Body.Length, &r.Body.Trailers, &x.c.address.Default.Limits)
	r.Body.Source = x
}

// isFullyBuffered reports whether the request can be served without further reads.
func (x *http1Exchange) isFullyBuffered() bool {
	r := &x.r
	if r.Header.Has(request.HeaderUpgrade) || r.MethodID == request.MethodConnect {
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

// finish discards any unread body, logs the request and releases its generation. It reports whether the connection can
// be reused.
func (x *http1Exchange) finish() bool {
	if x.clientGone {
		x.r.LogError(errorlog.Info, errClientGone.Error())
	}
	if x.sendTimedOut {
		x.r.LogError(errorlog.Info, msgSendTimeout)
		x.markTimedOut()
	}
	x.releaseOutput()
	x.clearCancel()
	keepalive := x.keepalive && x.r.Response.Completed && !x.r.Response.Aborted
	if keepalive && !x.body.Done() {
		keepalive = x.discardBody()
	}
	x.postAction()
	x.logRequest()
	x.r.Body.Release()
	x.c.reset, x.c.truncated = x.c.reset || x.reset, x.r.Response.Aborted
	x.release()
	if !keepalive {
		return false
	}
	x.compactInput()
	return true
}
