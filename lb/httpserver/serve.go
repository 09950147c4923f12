package httpserver

import (
	"errors"
	"net"
	"os"
	"runtime/debug"
	"syscall"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/wire"
)

// serve handles one connection: accept → handshake → requests. After a TLS handshake it continues on a new goroutine,
// because the handshake grows the stack to several times what an idle connection needs. The goroutine with the large
// stack is reused for the next handshake.
func (f *Front) serve(nc net.Conn, socket *listen.Socket) {
	if f.serveNonHTTP != nil && f.serveNonHTTP(nc, socket) {
		return
	}
	c, err := f.newConn(nc, socket)
	if err != nil {
		f.log.Logf(errorlog.Alert, 0, "%v", err)
		_ = nc.Close() // the connection was never used, so a close error does not matter
		f.clients.Add(nil)
		return
	}
	if !f.clients.Add(&c.Conn) {
		_ = c.Close() // the connection was never used, so a close error does not matter
		return
	}
	switch {
	case !c.readProxyHeaderAndHandshake():
		f.clients.Remove(&c.Conn)
	case c.Stream.TLS() != nil:
		go func() {
			defer f.clients.Tasks().Recover("client connection")
			c.startServing()
		}()
	default:
		c.startServing()
	}
}

// readProxyHeaderAndHandshake reads the PROXY header and performs the TLS handshake, if configured. It returns false if the connection has
// been closed.
func (c *conn) readProxyHeaderAndHandshake() bool {
	defer c.recoverPanic()
	// The generation at accept time determines whether TLS and the PROXY protocol are used.
	g := c.front.acquireGeneration()
	bound := c.attachConfigGeneration(g)
	proxied := bound && c.listenAddress.ProxyProtocol
	secure := bound && c.listenAddress.TLS
	g.Release()
	if !bound {
		_ = c.Close() // a reload removed the listen address during accept
		return false
	}
	c.SetWriteTimeout(c.listenAddress.DefaultServer.DefaultLocation.Conf.SendTimeout)
	if proxied {
		if err := c.ReadProxyHeader(c.listenAddress.DefaultServer.Conf.ClientHeaderTimeout, c.attachCurrentConfig); err != nil {
			c.front.BrokenProxyHeaders.Add(1)
			c.logProxyHeaderError(err)
			c.close(nil)
			return false
		}
	}
	if secure {
		if err := c.handshake(); err != nil {
			c.countFailedHandshake(err)
			c.logHandshakeError(err)
			c.close(nil)
			return false
		}
		site.CountHandshake(nil, c.ConnInfo.TLS, c.countTLSHandshake)
	}
	return true
}

// startServing serves the connection from its first request on.
func (c *conn) startServing() {
	c.MarkHandshakesDone()
	c.SetReadTimeout(wire.Now(), c.listenAddress.DefaultServer.Conf.ClientHeaderTimeout)
	c.serveLoop()
}

// connStep is the next action of an HTTP/1 connection.
type connStep uint8

const (
	stepRead          connStep = iota // wait for requests and serve those that are fully buffered
	stepServeBlocking                 // serve a request that needs blocking reads
	stepPark                          // release the goroutine and wait for data without one
	stepSwitchToHTTP2                 // the client sent the HTTP/2 preface
	stepRelay                         // release the goroutine and let an event loop relay the tunnel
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
	for next := stepRead; next != stepClose; {
		switch next {
		case stepRead:
			next = c.serveInReadCallback()
		case stepServeBlocking:
			next = c.serveBlocking()
		case stepPark:
			parked = c.Park(c.front.idleWatcher, c)
			if parked {
				return // do not touch the connection again: another goroutine may already have resumed it
			}
			// The connection could not be parked (left waiting without a goroutine), so keep this goroutine and retry
			// after idleEOFCheckDelay.
			c.OnSlowRead(wire.Now(), idleEOFCheckDelay, nil)
			next = stepRead
		case stepSwitchToHTTP2:
			parked = c.serveHTTP2(c.exchange.in[:c.exchange.inputEnd])
			return
		case stepRelay:
			c.startRelay()
			parked = true
			return
		}
	}
	c.closeAfterLastRequest()
}

// closeAfterLastRequest releases the exchange, if any, and closes the connection.
func (c *conn) closeAfterLastRequest() {
	var linger *site.Location
	if c.exchange != nil {
		linger = c.exchange.lingeringCloseLocation()
		if c.exchange.closeDelimited {
			c.exchange.deliverTruncatedBody()
		}
		c.front.putExchange(c.exchange)
		c.exchange = nil
	}
	c.close(linger)
}

// Resume implements client.Resumer.
func (c *conn) Resume() { c.serveLoop() }

// logProxyHeaderError logs and samples a failure to read the PROXY protocol header.
func (c *conn) logProxyHeaderError(err error) {
	switch {
	case errors.Is(err, wire.ErrInterrupted): // weir closed the connection as idle, so there is nothing to log
	case errors.Is(err, wire.ErrTimeout), errors.Is(err, os.ErrDeadlineExceeded):
		c.logf(errorlog.Info, "client timed out (110: Connection timed out) while reading PROXY protocol")
	default:
		c.logf(errorlog.Error, "broken header: %v while reading PROXY protocol", err)
	}
	if refusal, ok := site.ProxyHeaderRefusal(err); ok {
		c.traceRefusal(refusal)
	}
}

// recoverPanic logs a panic and closes only this connection.
func (c *conn) recoverPanic() {
	if panicValue := recover(); panicValue != nil {
		c.front.log.Logf(errorlog.Alert, c.Number, "panic serving connection: %v\n%s", panicValue, debug.Stack())
		_ = c.Close() // best effort: the connection may be in any state after a panic
		if c.exchange != nil {
			c.exchange.releaseRelayedTunnel()
			c.exchange.markInactive()
			c.exchange.release()
		}
	}
}

// serveInReadCallback is the fast path. It serves requests inside a single wire.Stream.Serve call, which may last for
// the life of the connection.
func (c *conn) serveInReadCallback() connStep {
	c.inReadCallback = true
	err := c.Serve(c.readCallback)
	c.inReadCallback = false
	if err == nil && c.nextStep == stepPark {
		return stepPark
	}
	c.MarkBusy()
	if err != nil {
		return c.handleWaitError(err)
	}
	return c.nextStep
}

// serveBlocking is the blocking path, outside the read callback. It serves a request whose body is incomplete or that
// may switch protocols, and then any pipelined requests.
func (c *conn) serveBlocking() connStep {
	c.usedConcurrently = true
	if r := &c.exchange.r; r.Header.Has(request.HeaderUpgrade) && r.Body.Framing == request.FramingNone {
		c.exchange.shrinkInput()
	}
	if next := c.serveRequest(); next != stepRead {
		return next
	}
	c.SetReadTimeout(wire.Now(), 0) // clear the read deadline, which may have passed; the read callback sets the next one
	return c.serveBufferedRequests()
}

// onReadable is the callback of serveInReadCallback. It returns false to keep waiting, or true to continue with c.nextStep.
func (c *conn) onReadable(fd uintptr) bool {
	c.nextStep = c.readInput(fd)
	if c.nextStep == stepRead {
		c.nextStep = c.prepareReadWait()
	}
	return c.nextStep != stepRead
}

// readInput reads all available data and serves the requests in it.
func (c *conn) readInput(fd uintptr) connStep {
	c.front.pacer.Checkpoint()
	if c.exchange == nil {
		c.exchange = c.front.getExchange()
	}
	x := c.exchange
	for {
		space := x.headerReadSpace(c.listenAddress.MaxHeaderSize())
		if space == nil {
			return c.serveBufferedRequests() // the header exceeds the buffer; run the parser so that it rejects the request and names the limit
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
		c.idleDeadlineSet = false
		x.inputEnd += n
		if x.inputEnd == len(x.in) && len(x.in) < inputBufferSize {
			x.resizeInput(inputBufferSize)
			// The first read filled the small initial buffer, so read on to get a short body too; an error here recurs
			// on the next read.
			rest, _ := c.ReadNow(fd, x.in[x.inputEnd:])
			x.inputEnd += rest
		}
		if next := c.serveBufferedRequests(); next != stepRead || c.ReadConsumedAllData(n, len(space)) {
			return next
		}
	}
}

// serveBufferedRequests parses the buffered input and serves the complete requests.
func (c *conn) serveBufferedRequests() connStep {
	x := c.exchange
	if c.requestCount == 0 {
		switch whole, part := c.matchHTTP2Preface(x.in[:x.inputEnd]); {
		case whole:
			return stepSwitchToHTTP2
		case part:
			return stepRead
		}
	}
	for x.inputEnd > 0 {
		g := c.front.acquireGeneration()
		if !c.attachConfigGeneration(g) {
			g.Release()
			return stepClose
		}
		x.begin(c, g)
		n, bad := c.listenAddress.ParseRequest(&x.r, x.in[:x.inputEnd])
		if n == 0 && bad == nil { // the header is incomplete
			c.requestCount--
			g.Release()
			return stepRead
		}
		if bad != nil {
			x.consumeRequestHeader(x.inputEnd) // treat all input as the header so that it can be logged; the connection closes afterwards
			x.requestTruncated = c.requestCount == 1 && bad.Status == 400 && len(x.r.Header.Fields) == 0 && c.allowsH2C()
			x.rejectMalformed(bad)
			x.markInactive()
			x.finish()
			return stepClose
		}
		x.consumeRequestHeader(n)
		if !x.isFullyBuffered() {
			return stepServeBlocking
		}
		if next := c.serveRequest(); next != stepRead {
			return next
		}
		if x.inputEnd > 0 {
			c.front.pacer.Checkpoint() // between pipelined requests
		}
	}
	return stepRead
}

// serveRequest runs one request through the phases and logs it. It returns stepRead if another may follow.
func (c *conn) serveRequest() connStep {
	x := c.exchange
	x.markActive()
	if body := &x.r.Body; body.ExpectContinue && body.Framing == request.FramingNone {
		// No handler will read this body, but clients such as boto3 misread their next response without a 100 Continue.
		body.ExpectContinue = false
		_ = x.WriteInterim(100, nil) // if the client is gone, writing the response fails too
	}
	x.handle()
	if x.relayedTunnel != nil {
		return stepRelay
	}
	x.markInactive()
	if !x.finish() {
		return stepClose
	}
	return stepRead
}

// consumeRequestHeader takes the first n input bytes as the request header and sets up the body decoder.
func (x *http1Exchange) consumeRequestHeader(n int) {
	r := &x.r
	x.c.requestCounters().total.Add(1)
	r.Header.Buf = x.in[:n:n]
	x.readPos = n
	x.headerEnd = n
	x.c.front.unmarkReadingHeader(x)
	limits := &x.c.listenAddress.Narrow().DefaultServer.HTTP1Limits // the decoder keeps the server in memory
	x.bodyDecoder.Reset(r.Body.Framing, r.Body.DeclaredLength, &r.Body.Trailers, limits)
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
		return r.Body.DeclaredLength <= int64(x.inputEnd-x.readPos)
	}
	return false
}

// hasLostClient reports whether the client has disconnected during the response.
func (x *http1Exchange) hasLostClient() bool {
	return x.isSendingBody() && !x.abortedByHandler && x.c.PeerClosed()
}

// finish discards any unread body, logs the request and releases its generation. It reports whether the connection can
// be reused.
func (x *http1Exchange) finish() bool {
	switch {
	case x.sendTimedOut:
		x.logSendTimeout()
		x.markForRSTIfConfigured()
	case x.clientGoneWhileThrottled:
		x.r.LogClientError(errClientGone.Error())
	case x.r.Response.Aborted && x.hasLostClient():
		x.r.LogClientError(msgClientGoneWhileSending)
	}
	x.releaseOutput()
	x.undoBodyReadCancel()
	keepalive := x.keepalive && x.r.Response.Completed && !x.r.Response.Aborted
	switch {
	case keepalive && !x.bodyDecoder.Done():
		keepalive = x.discardBody()
	case !keepalive && x.closeDelimited:
		x.endCloseDelimitedBody()
	}
	if x.hasPostAction() {
		x.runPostAction()
	}
	x.logRequest()
	x.r.Body.Release()
	if !keepalive {
		x.c.closeWithRST = x.c.closeWithRST || x.closeWithRST
		x.c.responseTruncated = x.r.Response.Aborted
		x.release()
		return false
	}
	x.release()
	x.compactInput()
	return true
}
