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

// http2Conn is a client's connection that speaks HTTP/2. Its goroutine reads
// inside one callback, as with HTTP/1; the streams run on the balancer's
// workers, which also write.
type http2Conn struct {
	*conn
	core *http2.ServerConn

	ready  func(fd uintptr) bool // m.readable, bound once
	turnAt uint32                // how many requests it had made at its last turn
	quiet  bool                  // since the wait began nothing has come or was in work
	began  int64                 // wire.Now at the start
	since  int64                 // wire.Now when what has not come whole began; 0: nothing
	taken  uint64                // frames that had come then
	leave  int64                 // wire.Now when the client was asked to leave; 0: it was not
	over   bool
	failed error // why it ended; nil: the client left, or was asked to
}

// agreedHTTP2 tells whether the handshake has led to HTTP/2 (RFC 7301).
func (c *conn) agreedHTTP2() bool {
	info, ok := c.Info.TLS.(*cert.Info)
	return ok && info.ALPN == "h2"
}

// startsHTTP2 tells whether the first bytes of a plain connection are the
// preface of HTTP/2, which a client may send that knows that it is understood.
// part: they could become it.
func (c *conn) startsHTTP2(p []byte) (whole, part bool) {
	if !c.mayPreface() {
		return false, false
	}
	n := min(len(p), len(http2.Preface))
	part = string(p[:n]) == http2.Preface[:n]
	return part && n == len(http2.Preface), part
}

// mayPreface tells whether the first bytes may be those of HTTP/2. Where they
// are, what is no request line is taken for a bad preface, which gets no answer
// (RFC 9113, 3.4).
func (c *conn) mayPreface() bool {
	return !c.address.TLS && (c.address.HTTP2 || c.address.Default.Conf.HTTP2.On)
}

// serveHTTP2 is the rest of a connection's life; first is what was read of it.
// parked: another goroutine goes on with it.
func (c *conn) serveHTTP2(first []byte) (parked bool) {
	m := newHTTP2Conn(c)
	m.greet(first)
	return m.serve()
}

// serveAgain goes on with a connection that was parked.
func (m *http2Conn) serveAgain() {
	parked := false
	defer func() {
		if !parked {
			m.front.clients.Leave(&m.Conn)
		}
	}()
	defer m.survive()
	parked = m.serve()
}

// newHTTP2Conn begins to speak HTTP/2 on a connection.
func newHTTP2Conn(c *conn) *http2Conn {
	m := &http2Conn{conn: c, began: wire.Now()}
	m.ready = m.readable
	c.WriteWithin(m.server().Own.Conf.SendTimeout) // the handshake had a limit of its own
	c.shared = true                                // other goroutines use it
	m.core = http2.NewServerConn(m, m, &c.front.workers, c.address.HTTP2Limits(m.server()), c.Number)
	return m
}

// server is the one of the name that led here, in the generation that the
// connection was found a place in last.
func (m *http2Conn) server() *site.Server {
	if m.sni != nil {
		return m.sni
	}
	return m.address.Default
}

// greet takes in what was read of the connection, and sends the settings.
func (m *http2Conn) greet(first []byte) {
	if m.Leaving() {
		m.core.Drain()
	}
	m.IdleSince(m.began, false)
	m.MarkIdle() // it may be woken whenever its goroutine waits
	m.receive(first)
	if m.exchange != nil {
		m.front.putExchange(m.exchange)
		m.exchange = nil
	}
	m.core.Flush()
	m.prepareWait(wire.Now())
}

// serve is the life of the connection, until it ends or is parked.
func (m *http2Conn) serve() (parked bool) {
	for !m.over {
		switch err := m.conn.Serve(m.ready); {
		case err != nil:
			m.waited(err)
		case !m.over && m.park():
			return true // another goroutine may have it already
		}
	}
	m.core.Fail(m.failed)
	m.core.Wait()
	m.end()
	return false
}

// park lets a connection that has been quiet for long wait without a goroutine;
// false: it goes on as before.
func (m *http2Conn) park() bool {
	m.quiet = false
	m.core.Trim()
	if m.Park(m.front.watcher, m.serveAgain) {
		return true
	}
	m.prepareWait(wire.Now())
	return false
}

// readable is the Serve callback; true leaves it, to end or to be parked.
func (m *http2Conn) readable(fd uintptr) bool {
	m.takeTurn()
	input := m.server().Input // what is received may bring a later one
	buf := input.Get().(*[]byte)
	for !m.over {
		n, err := m.ReadNow(fd, *buf)
		if err == syscall.EAGAIN {
			break
		}
		if err != nil {
			m.over = true
			break
		}
		m.receive((*buf)[:n])
		if m.Drained(n, len(*buf)) {
			break
		}
	}
	input.Put(buf)
	if m.over {
		return true
	}
	m.core.Flush()
	park := m.prepareWait(wire.Now())
	if err := m.Rearm(); err != nil {
		m.over = true
	}
	return m.over || park
}

const (
	// A connection waits for a turn after so many requests, and for so long at most.
	requestsOfTurn = 32
	turnWithin     = 20 * time.Millisecond
)

// takeTurn lets replies that have come go before further requests. Else all that
// the clients have sent would be in work at once under load, which is more than the
// processor's caches hold, and costs an eighth more (h2-1k of the bench).
func (m *http2Conn) takeTurn() {
	if m.requests-m.turnAt < requestsOfTurn {
		return
	}
	m.turnAt = m.requests
	m.front.turns.Yield(turnWithin)
}

// receive hands bytes to the protocol.
func (m *http2Conn) receive(p []byte) {
	m.quiet = false
	if err := m.core.Receive(p); err != nil {
		m.failed, m.over = err, true
	}
}

// farewell is how long what an abusive client still sends is read, so that it
// gets the GOAWAY before the connection is gone.
const farewell = 200 * time.Millisecond

// end closes the connection, after a line in the log where the client is at
// fault.
func (m *http2Conn) end() {
	e, ok := errors.AsType[*http2.ConnError](m.failed)
	if !ok || e.Reason == "" {
		if m.Unneeded() { // its descriptor is wanted now
			m.close(nil)
			return
		}
		m.close(m.address.Default.Own)
		return
	}
	level := errorlog.Info
	if e.Code == http2.EnhanceYourCalm {
		level = errorlog.Warn
	}
	m.complain(level, "%v while processing HTTP/2 connection", e)
	if err := m.CloseWrite(); err == nil {
		m.Discard(farewell, farewell)
	}
	m.close(nil)
}

// Write implements http2.Wire, whose Offer and Pending are those of the wire.Stream.
func (m *http2Conn) Write(p []byte) error {
	_, err := m.conn.Stream.Write(p)
	return err
}

// Active implements http2.Host.
func (m *http2Conn) Active(active bool) {
	if active {
		m.NotIdle()
	} else {
		m.IdleSince(wire.Now(), true)
	}
}

// Wake implements http2.Host.
func (m *http2Conn) Wake() { m.Interrupt() }

// Refused implements http2.Host.
func (m *http2Conn) Refused(reason string) {
	m.complain(errorlog.Info, "%s while processing HTTP/2 connection", reason)
}

// Open implements http2.Host.
func (m *http2Conn) Open() *http2.ServerStream {
	c := m.conn
	g := c.front.acquire()
	if !c.locate(g) {
		g.Release()
		m.core.Drain()
		return nil
	}
	c.requests++
	x := c.front.http2Exchanges.Get().(*http2Exchange)
	x.begin(c, g)
	own := m.address.Default.Own
	if uint64(c.requests) >= uint64(own.Conf.KeepaliveRequests) ||
		own.Conf.KeepaliveTime > 0 && c.front.clock.mono.Load()-wire.At(c.Start) >= int64(own.Conf.KeepaliveTime) {
		m.core.Drain()
	}
	return &x.stream
}

// Serve implements http2.Host.
func (m *http2Conn) Serve(s *http2.ServerStream) { s.Job.(*http2Exchange).serve() }

// Release implements http2.Host.
func (m *http2Conn) Release(s *http2.ServerStream) {
	x := s.Job.(*http2Exchange)
	x.leave()
	x.forget()
	s.Trim()
	m.front.http2Exchanges.Put(x)
}

// LimitsOf implements http2.Host.
func (m *http2Conn) LimitsOf(authority string) *http2.Limits {
	return m.address.HTTP2LimitsOf(authority)
}
