package httpserver

import (
	"errors"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/wire"
)

// http2Conn is an HTTP/2 client connection. As for HTTP/1, its goroutine reads inside one long-running
// wire.Stream.Serve call. Streams run on the Front's worker pool and do their own writing.
type http2Conn struct {
	*conn
	serverConn *http2.ServerConn

	readCallback               func(fd uintptr) bool // the method value m.onReadable, created only once
	requestCountAtLastCPUYield uint32
	startedAt                  int64  // when the connection switched to HTTP/2, from wire.Now
	partialFrameSince          int64  // wire.Now when an incomplete frame or header block started, or 0
	frameCountAtPartialFrame   uint64 // number of frames read before the current incomplete frame began
	drainEnd                   int64  // wire.Now when a drain stops accepting requests, or 0
	isDetached                 bool   // the current configuration does not serve the connection
	readLoopDone               bool
	closeReason                error // why the connection ended; nil after a disconnect or drain
}

// negotiatedHTTP2 reports whether ALPN selected HTTP/2 (RFC 7301).
func (c *conn) negotiatedHTTP2() bool {
	info, ok := c.ConnInfo.TLS.(*tlsconfig.ConnInfo)
	return ok && info.ALPN == "h2"
}

// matchHTTP2Preface reports whether a plaintext connection starts with the whole HTTP/2 preface (prior knowledge), or
// with part of it.
func (c *conn) matchHTTP2Preface(p []byte) (whole, part bool) {
	if !c.allowsH2C() {
		return false, false
	}
	n := min(len(p), len(http2.Preface))
	part = string(p[:n]) == http2.Preface[:n]
	return part && n == len(http2.Preface), part
}

// allowsH2C reports whether the connection may start with the plaintext HTTP/2 preface. If so, an invalid request line
// is treated as a bad preface and gets no response (RFC 9113, 3.4).
func (c *conn) allowsH2C() bool {
	return !c.listenAddress.TLS && (c.listenAddress.HTTP2 || c.listenAddress.DefaultServer.Conf.HTTP2.On)
}

// serveHTTP2 serves the rest of the connection as HTTP/2. first is the data already read. If it returns true, the
// connection is parked and another goroutine will resume it.
func (c *conn) serveHTTP2(first []byte) (parked bool) {
	m := newHTTP2Conn(c)
	m.start(first)
	return m.serve()
}

// Resume implements client.Resumer.
func (m *http2Conn) Resume() {
	parked := false
	defer func() {
		if !parked {
			m.front.clients.Remove(&m.Conn)
		}
	}()
	defer m.recoverPanic()
	parked = m.serve()
}

// newHTTP2Conn switches a connection to HTTP/2.
func newHTTP2Conn(c *conn) *http2Conn {
	m := &http2Conn{conn: c, startedAt: wire.Now()}
	m.readCallback = m.onReadable
	c.SetWriteTimeout(m.server().DefaultLocation.Conf.SendTimeout) // send_timeout replaces the write timeout of the TLS handshake
	c.usedConcurrently = true                                      // stream goroutines write to the connection
	m.serverConn = http2.NewServerConn(m, m, &c.front.streamWorkers, c.listenAddress.HTTP2Limits(m.server()), c.Number)
	return m
}

// start processes the data already read and sends the server's SETTINGS.
func (m *http2Conn) start(first []byte) {
	if m.IsDraining() {
		m.serverConn.Drain()
	}
	m.SetIdleSince(m.startedAt, false)
	m.MarkIdle() // mark the connection idle even while streams are active: that lets a reload or drain interrupt its read loop
	m.receive(first)
	if m.exchange != nil {
		m.front.putExchange(m.exchange)
		m.exchange = nil
	}
	m.serverConn.Flush()
	m.prepareReadWait(wire.Now())
}

// serve runs the read loop until the connection ends or is parked.
func (m *http2Conn) serve() (parked bool) {
	for !m.readLoopDone {
		switch err := m.conn.Serve(m.readCallback); {
		case err != nil:
			m.handleWaitError(err)
		case !m.readLoopDone && m.park():
			return true // do not touch the connection again: another goroutine may already have resumed it
		}
	}
	m.serverConn.Fail(m.closeReason)
	m.serverConn.Wait()
	m.shutdown()
	return false
}

// park lets an idle connection wait without a goroutine. If it returns false, the caller keeps serving it.
func (m *http2Conn) park() bool {
	m.serverConn.TrimMemory()
	if m.Park(m.front.idleWatcher, m) {
		return true
	}
	// The connection could not be parked (left waiting without a goroutine), so keep this goroutine and retry after
	// idleEOFCheckDelay.
	m.OnSlowRead(wire.Now(), idleEOFCheckDelay, nil)
	return false
}

// onReadable is the wire.Stream.Serve callback that reads frames. It returns true if the connection should be closed or
// parked (wait without a goroutine).
func (m *http2Conn) onReadable(fd uintptr) bool {
	m.maybeYieldCPU()
	m.front.pacer.Checkpoint()
	// Keep the pool in a variable so that the read buffer returns to it, even if m.receive switches to a newer configuration.
	input := m.server().HTTP2ReadBuffers
	buf := input.Get().(*[]byte)
	for !m.readLoopDone {
		n, err := m.ReadNow(fd, *buf)
		if err == syscall.EAGAIN {
			break
		}
		if err != nil {
			m.readLoopDone = true
			break
		}
		m.receive((*buf)[:n])
		if m.ReadConsumedAllData(n, len(*buf)) {
			break
		}
		m.front.pacer.Checkpoint()
	}
	input.Put(buf)
	if m.readLoopDone {
		return true
	}
	m.serverConn.Flush()
	park := m.prepareReadWait(wire.Now())
	if err := m.RearmReadTimer(); err != nil {
		m.readLoopDone = true
	}
	return m.readLoopDone || park
}

const (
	// After reading requestsBetweenCPUYields requests, a connection pauses for at most maxCPUYieldTime so that other work can run.
	requestsBetweenCPUYields = 32
	maxCPUYieldTime          = 20 * time.Millisecond
)

// maybeYieldCPU lets upstream responses that have arrived be handled before more requests are read. Otherwise, under load,
// all client requests would be active at once, which overflows the CPU caches and costs an eighth more (the h2-1k
// benchmark).
func (m *http2Conn) maybeYieldCPU() {
	if m.requestCount-m.requestCountAtLastCPUYield < requestsBetweenCPUYields {
		return
	}
	m.requestCountAtLastCPUYield = m.requestCount
	m.front.http2YieldSlots.Yield(maxCPUYieldTime)
}

// receive passes bytes read from the client to the HTTP/2 frame parser. An error ends the read loop.
func (m *http2Conn) receive(p []byte) {
	if err := m.serverConn.Receive(p); err != nil {
		m.closeReason = err
		m.readLoopDone = true
	}
}

// closeLingerTime is how long input is discarded before closing, so that an abusive client still receives the GOAWAY.
const closeLingerTime = 200 * time.Millisecond

// shutdown closes the connection, logging any protocol error by the client.
func (m *http2Conn) shutdown() {
	e, ok := errors.AsType[*http2.ConnError](m.closeReason)
	if !ok || e.Reason == "" {
		linger := m.listenAddress.DefaultServer.DefaultLocation
		if m.ShouldShed() { // descriptors are running out, so skip the lingering close
			linger = nil
		}
		m.close(linger)
		return
	}
	level := errorlog.Info
	if e.Code == http2.EnhanceYourCalm {
		level = errorlog.Warn
	}
	m.logProtocolError(level, e.Error()+" while processing HTTP/2 connection")
	if err := m.CloseWrite(); err == nil {
		m.DiscardInput(closeLingerTime, closeLingerTime)
	}
	m.close(nil)
}

// Write implements http2.ServerTransport. Its other methods are promoted from wire.Stream.
func (m *http2Conn) Write(p []byte) error {
	_, err := m.conn.Stream.Write(p)
	return err
}

// SetActive implements http2.Handler. Wake is promoted from client.Conn.
func (m *http2Conn) SetActive(active bool) {
	if active {
		m.ClearIdleSince()
	} else {
		m.SetIdleSince(wire.Now(), true)
	}
}

// OnStreamError implements http2.Handler.
func (m *http2Conn) OnStreamError(reason string) {
	m.logProtocolError(errorlog.Info, reason+" while processing HTTP/2 connection")
}

// NewStream implements http2.Handler.
func (m *http2Conn) NewStream() *http2.ServerStream {
	c := m.conn
	g := c.front.acquireGeneration()
	if !c.attachConfigGeneration(g) {
		g.Release()
		m.serverConn.Drain()
		return nil
	}
	c.requestCount++
	x := c.front.http2ExchangePool.Get().(*streamExchange)
	x.begin(c, &c.ConnInfo, g)
	if c.keepaliveLimitReached() {
		m.serverConn.Drain()
	}
	return &x.stream.(*http2Stream).ServerStream
}

// Serve implements http2.Handler.
func (m *http2Conn) Serve(s *http2.ServerStream) { s.UserData.(*streamExchange).serve() }

// Release implements http2.Handler.
func (m *http2Conn) Release(s *http2.ServerStream) {
	x := s.UserData.(*streamExchange)
	x.release()
	x.clearRefs()
	s.FreeLargeBuffers()
	m.front.http2ExchangePool.Put(x)
}

// LimitsFor implements http2.Handler.
func (m *http2Conn) LimitsFor(authority string) *multiplex.HeaderLimits {
	return m.listenAddress.LimitsFor(authority)
}

// http2Stream implements clientStream for HTTP/2.
type http2Stream struct{ http2.ServerStream }

func newHTTP2Exchange() *streamExchange {
	s := &http2Stream{}
	return newStreamExchange(s, &s.Stream)
}

// maxStreamBuffer caps the per-stream buffer derived from proxy_buffers, because a connection has many streams.
const maxStreamBuffer = 256 << 10

func (s *http2Stream) configure(conf *config.Location, r *request.Request) {
	s.MaxDataFrameSize = int(conf.HTTP2ChunkSize)
	s.SendBufferSize = min(conf.UpstreamSettings().Buffers.TotalSize(), maxStreamBuffer)
	if conf.LingeringClose != config.LingeringOff && s.clientFinishesUpload(r) {
		s.LingerTime = conf.LingeringTime
	}
}

// clientFinishesUpload reports whether the client may send the rest of its body before it reads the response. After an error
// it stops by itself, and the client of a tunnel or a gRPC call waits for the end of the response.
func (s *http2Stream) clientFinishesUpload(r *request.Request) bool {
	isRPC := r.Body.Stream != nil && r.Body.Stream.IsRPC
	if isRPC || s.ExtendedConnect {
		return false
	}
	return r.Response.Status < 300 && !r.Response.CloseConn && !r.Body.ExpectContinue
}

// TryFlush calls Flush, which never blocks on an HTTP/2 stream.
func (s *http2Stream) TryFlush() (pending bool, err error) { return false, s.Flush() }
