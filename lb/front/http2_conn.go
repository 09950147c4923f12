package front

import (
	"errors"
	"syscall"
	"time"

	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/wire"
)

// http2Conn is an HTTP/2 client connection. Its goroutine reads inside one Serve callback, as for HTTP/1. Streams run
// on the Front's worker pool and do their own writing.
type http2Conn struct {
	*conn
	sc *http2.ServerConn

	ready        func(fd uintptr) bool // m.onReadable, bound once
	lastYield    uint32                // request count at the last yield
	quiet        bool                  // no data or active stream since the wait began
	startedAt    int64                 // wire.Now
	partialSince int64                 // wire.Now when an incomplete frame or header block started, or 0
	framesRead   uint64                // frames received at partialSince
	drainStart   int64                 // wire.Now when draining started, or 0
	done         bool
	err          error // why it ended; nil after a disconnect or drain
}

// negotiatedHTTP2 reports whether ALPN selected HTTP/2 (RFC 7301).
func (c *conn) negotiatedHTTP2() bool {
	info, ok := c.Info.TLS.(*cert.Info)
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
	return !c.address.TLS && (c.address.HTTP2 || c.address.Default.Conf.HTTP2.On)
}

// serveHTTP2 serves the rest of the connection as HTTP/2. first is the data already read. If it returns true, the
// connection is parked and another goroutine will resume it.
func (c *conn) serveHTTP2(first []byte) (parked bool) {
	m := newHTTP2Conn(c)
	m.start(first)
	return m.serve()
}

// resume continues a parked connection.
func (m *http2Conn) resume() {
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
	m.ready = m.onReadable
	c.SetWriteTimeout(m.server().DefaultLocation.Conf.SendTimeout) // replaces the handshake's timeout
	c.shared = true                                                // stream goroutines write to it
	m.sc = http2.NewServerConn(m, m, &c.front.workers, c.address.HTTP2Limits(m.server()), c.Number)
	return m
}

// server returns the server selected by SNI, or the default server, in the last generation bound.
func (m *http2Conn) server() *site.Server {
	if m.sni != nil {
		return m.sni
	}
	return m.address.Default
}

// start processes the data already read and sends the server's SETTINGS.
func (m *http2Conn) start(first []byte) {
	if m.IsDraining() {
		m.sc.Drain()
	}
	m.SetIdleSince(m.startedAt, false)
	m.MarkIdle() // it may be woken whenever the reader is waiting
	m.receive(first)
	if m.exchange != nil {
		m.front.putExchange(m.exchange)
		m.exchange = nil
	}
	m.sc.Flush()
	m.prepareWait(wire.Now())
}

// serve runs the read loop until the connection ends or is parked.
func (m *http2Conn) serve() (parked bool) {
	for !m.done {
		switch err := m.conn.Serve(m.ready); {
		case err != nil:
			m.handleWaitError(err)
		case !m.done && m.park():
			return true // another goroutine may already own it
		}
	}
	m.sc.Fail(m.err)
	m.sc.Wait()
	m.shutdown()
	return false
}

// park lets an idle connection wait without a goroutine. If it returns false, the caller keeps serving it.
func (m *http2Conn) park() bool {
	m.quiet = false
	m.sc.Trim()
	if m.Park(m.front.watcher, m.resume) {
		return true
	}
	m.prepareWait(wire.Now())
	return false
}

// onReadable is the Serve callback. It returns true to close or park the connection.
func (m *http2Conn) onReadable(fd uintptr) bool {
	m.maybeYield()
	input := m.server().HTTP2ReadBuffers // saved, because receive may bind a newer generation
	buf := input.Get().(*[]byte)
	for !m.done {
		n, err := m.ReadNow(fd, *buf)
		if err == syscall.EAGAIN {
			break
		}
		if err != nil {
			m.done = true
			break
		}
		m.receive((*buf)[:n])
		if m.Drained(n, len(*buf)) {
			break
		}
	}
	input.Put(buf)
	if m.done {
		return true
	}
	m.sc.Flush()
	park := m.prepareWait(wire.Now())
	if err := m.Rearm(); err != nil {
		m.done = true
	}
	return m.done || park
}

const (
	// A connection yields after this many requests, for at most this long.
	requestsPerYield = 32
	maxYieldTime     = 20 * time.Millisecond
)

// maybeYield lets upstream responses that have arrived be handled before more requests are read. Otherwise, under load,
// all client requests would be active at once, which overflows the CPU caches and costs an eighth more (the h2-1k
// benchmark).
func (m *http2Conn) maybeYield() {
	if m.requests-m.lastYield < requestsPerYield {
		return
	}
	m.lastYield = m.requests
	m.front.turns.Yield(maxYieldTime)
}

// receive passes data to the HTTP/2 server.
func (m *http2Conn) receive(p []byte) {
	m.quiet = false
	if err := m.sc.Receive(p); err != nil {
		m.err, m.done = err, true
	}
}

// closeLingerTime is how long input is discarded before closing, so that an abusive client still receives the GOAWAY.
const closeLingerTime = 200 * time.Millisecond

// shutdown closes the connection, logging any protocol error by the client.
func (m *http2Conn) shutdown() {
	e, ok := errors.AsType[*http2.ConnError](m.err)
	if !ok || e.Reason == "" {
		if m.ShouldShed() { // its descriptor is needed now, so do not linger
			m.close(nil)
			return
		}
		m.close(m.address.Default.DefaultLocation)
		return
	}
	level := errorlog.Info
	if e.Code == http2.EnhanceYourCalm {
		level = errorlog.Warn
	}
	m.logf(level, "%v while processing HTTP/2 connection", e)
	if err := m.CloseWrite(); err == nil {
		m.Discard(closeLingerTime, closeLingerTime)
	}
	m.close(nil)
}

// Write implements http2.ServerTransport. TryWrite and Pending are promoted from wire.Stream.
func (m *http2Conn) Write(p []byte) error {
	_, err := m.conn.Stream.Write(p)
	return err
}

// SetActive implements http2.Handler.
func (m *http2Conn) SetActive(active bool) {
	if active {
		m.ClearIdleSince()
	} else {
		m.SetIdleSince(wire.Now(), true)
	}
}

// Wake implements http2.Handler.
func (m *http2Conn) Wake() { m.Interrupt() }

// OnStreamError implements http2.Handler.
func (m *http2Conn) OnStreamError(reason string) {
	m.logf(errorlog.Info, "%s while processing HTTP/2 connection", reason)
}

// NewStream implements http2.Handler.
func (m *http2Conn) NewStream() *http2.ServerStream {
	c := m.conn
	g := c.front.acquireGeneration()
	if !c.bind(g) {
		g.Release()
		m.sc.Drain()
		return nil
	}
	c.requests++
	x := c.front.http2Exchanges.Get().(*http2Exchange)
	x.begin(c, g)
	own := m.address.Default.DefaultLocation
	if uint64(c.requests) >= uint64(own.Conf.KeepaliveRequests) ||
		own.Conf.KeepaliveTime > 0 && c.front.clock.mono.Load()-wire.MonoTime(c.Start) >= int64(own.Conf.KeepaliveTime) {
		m.sc.Drain()
	}
	return &x.stream
}

// Serve implements http2.Handler.
func (m *http2Conn) Serve(s *http2.ServerStream) { s.UserData.(*http2Exchange).serve() }

// Release implements http2.Handler.
func (m *http2Conn) Release(s *http2.ServerStream) {
	x := s.UserData.(*http2Exchange)
	x.release()
	x.clearRefs()
	s.Trim()
	m.front.http2Exchanges.Put(x)
}

// LimitsFor implements http2.Handler.
func (m *http2Conn) LimitsFor(authority string) *http2.Limits {
	return m.address.HTTP2LimitsForHost(authority)
}
