package http3

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"

	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/wire"
)

// A Handler serves the requests of a Conn. Its methods may be called concurrently.
type Handler interface {
	// OnHandshakeComplete is called once. Requests in early data are served before it.
	OnHandshakeComplete()
	// Policy returns the current settings for the connection. It is called periodically and after Wake.
	Policy() ClosePolicy
	// WaitMeter returns the meter that records how long streams wait for the client.
	WaitMeter() *wire.WaitMeter
	// HasCapacity reports whether the server has memory for another request. If not, the request waits.
	HasCapacity() bool
	// NewStream returns a stream with a fresh Request, or nil if no more requests are accepted. early means that the
	// handshake is not complete, so the request may be a replay.
	NewStream(early bool) *Stream
	// Serve serves the stream's request to completion. It runs on its own goroutine.
	Serve(s *Stream)
	// Release returns a stream from NewStream to the Handler, whether or not it was served.
	Release(s *Stream)
	// OnStreamError reports why a stream was reset before or after Serve.
	OnStreamError(reason string)
}

// ClosePolicy determines when a connection is closed.
type ClosePolicy struct {
	Drain               bool          // start a graceful shutdown, which cannot be canceled
	FirstRequestTimeout time.Duration // limits the wait for the first request
	IdleTimeout         time.Duration // limits the wait for each further request
	DrainGracePeriod    time.Duration // how long requests are still accepted during a graceful shutdown
	// After a graceful shutdown, the server waits LingerTimeout after the last response for the client to close the
	// connection, or up to LingerTime while packets are still being sent. Closing earlier would discard what the client
	// has not read.
	LingerTimeout, LingerTime time.Duration
}

const (
	// controlWriteTimeout limits a write to the control stream.
	controlWriteTimeout = 10 * time.Second
	// closePollInterval is how often a connection checks whether it can be closed after its final GOAWAY.
	closePollInterval = 250 * time.Millisecond
	// maxRequestStreamID in a GOAWAY frame announces a shutdown without rejecting any request (RFC 9114, 5.2).
	maxRequestStreamID = quicvarint.Max - 3

	// guaranteedRequests is how many concurrent requests a connection may have even if the Handler has no capacity, so that
	// other connections cannot starve it.
	guaranteedRequests   = 2
	capacityPollInterval = 25 * time.Millisecond
	// closeIdleLingerTime is the ClosePolicy.LingerTime after CloseIdle.
	closeIdleLingerTime = 2 * time.Second
)

// drainState is the stage of a graceful shutdown.
type drainState uint8

const (
	drainNone                 drainState = iota
	drainAwaitingFirstRequest            // GOAWAY is delayed, because clients treat one before their first request as a connection failure
	drainFirstGoAwaySent
	drainFinalGoAwaySent
)

// A Conn is the server side of one connection. Its methods are safe for concurrent use.
type Conn struct {
	// InitialStreamWindow is quic.Config.InitialStreamReceiveWindow. If it is set before Serve, the windows of request streams grow only
	// within the memory budget of the process.
	InitialStreamWindow int64

	quic        *quic.Conn
	handler     Handler
	workers     *multiplex.WorkerPool
	workerGroup int
	wakeup      chan struct{}
	flood       floodGuard
	tasks       sync.WaitGroup // counts the connection's goroutines and active requests
	closeReason atomic.Pointer[ConnError]
	closingIdle atomic.Bool  // CloseIdle has been called
	bytesRead   atomic.Int64 // from all request streams

	// Owned by the goroutine that runs Serve.
	control                *quic.SendStream
	drainStateSince        time.Time
	lastPing               time.Time
	pingInterval           time.Duration
	packetsSentAtLastCheck uint64 // number of QUIC packets sent as of the last check for whether to close the connection

	mu                  sync.Mutex
	drainState          drainState
	nextStreamID        quic.StreamID // ID of the next request stream to be accepted
	activeRequests      int
	busySince           quic.StreamID // the request that has ended the last idle time
	idleSince           time.Time
	usedWindowAllowance int64 // see connWindowAllowance
}

// NewConn returns the server side of an accepted connection, whose handshake may be incomplete. number selects the
// worker pool shard and can be any value that varies between connections.
func NewConn(qc *quic.Conn, h Handler, workers *multiplex.WorkerPool, number uint64) *Conn {
	now := time.Now()
	return &Conn{
		quic: qc, handler: h, workers: workers, workerGroup: multiplex.WorkerGroup(number), wakeup: make(chan struct{}, 1),
		idleSince: now, lastPing: now,
	}
}

// Serve serves requests until the connection and all its requests have ended. It returns the client's protocol error
// if that was the reason, or else nil. maxHeaderSize is advertised to the client.
func (c *Conn) Serve(maxHeaderSize int) *ConnError {
	if c.openControlStream(maxHeaderSize) {
		c.goSupervised(c.acceptRequests)
		c.enforceClosePolicy()
	}
	c.tasks.Wait()
	return c.closeReason.Load()
}

// Wake makes the connection check its Policy. It does not block.
func (c *Conn) Wake() {
	select {
	case c.wakeup <- struct{}{}:
	default:
	}
}

// Shutdown closes the connection immediately; active requests see a client disconnect.
func (c *Conn) Shutdown() { _ = c.quic.CloseWithError(quic.ApplicationErrorCode(NoError), "") } // never fails

// IdleTime reports whether the connection has no request, for how long, and whether it has had any.
func (c *Conn) IdleTime() (d time.Duration, hadRequest, idle bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.idleSince), c.nextStreamID > 0, c.activeRequests == 0
}

// BusySince returns the number of the request since which the connection has not been idle, or 0 if it is idle. The first has 1.
func (c *Conn) BusySince() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.activeRequests == 0 {
		return 0
	}
	return int64(c.busySince)/4 + 1
}

// RemoteAddr returns the client's current address.
func (c *Conn) RemoteAddr() net.Addr { return c.quic.RemoteAddr() }

// UnreadBytes estimates how much data from the client quic-go is holding, which it does not report: data on streams that
// are not being read, or that follows a gap.
func (c *Conn) UnreadBytes() int64 {
	const packetOverhead = 64 // a short header, the authentication tag and an ACK frame
	stats := c.quic.ConnectionStats()
	return int64(stats.BytesReceived) - int64(stats.PacketsReceived)*packetOverhead - c.bytesRead.Load()
}

// CloseIdle sends the final GOAWAY at once, and closes the connection as soon as its last response has been delivered. It
// does not block.
func (c *Conn) CloseIdle() {
	c.closingIdle.Store(true)
	c.Wake()
}

// closeOnError closes the connection if err is a *ConnError.
func (c *Conn) closeOnError(err error) {
	if e, ok := err.(*ConnError); ok && c.quic.Context().Err() == nil {
		c.closeReason.CompareAndSwap(nil, e)
		_ = c.quic.CloseWithError(quic.ApplicationErrorCode(e.Code), e.Reason) // never fails
	}
}

const taskName = "HTTP/3 connection"

// supervise calls f, and closes the connection if f panics.
func (c *Conn) supervise(f func()) {
	err := c.workers.Tasks.Run(taskName, func() error {
		f()
		return nil
	})
	if err != nil {
		c.closeOnError(&ConnError{InternalError, "internal error"})
	}
}

// goSupervised calls supervise on a new goroutine, which Serve waits for.
func (c *Conn) goSupervised(f func()) { c.tasks.Go(func() { c.supervise(f) }) }

// openControlStream sends SETTINGS. It closes the connection and returns false if that fails.
func (c *Conn) openControlStream(maxHeaderSize int) bool {
	var err error
	c.control, err = c.quic.OpenUniStream()
	if err != nil {
		c.closeOnError(&ConnError{StreamCreationError, "client's stream limit does not allow the server to open its HTTP/3 control stream"})
		return false
	}
	c.control.SetPriority(0, true)
	var settings []byte
	for _, v := range [...]uint64{settingMaxFieldSectionSize, uint64(maxHeaderSize), settingEnableConnectProtocol, 1} {
		settings = quicvarint.Append(settings, v)
	}
	c.writeControl(append(appendFrameHeader([]byte{streamControl}, frameSettings, len(settings)), settings...))
	return true
}

// writeControl writes to the control stream. quic-go buffers about a packet, so it blocks only if the client has long
// stopped reading.
func (c *Conn) writeControl(p []byte) {
	_ = c.control.SetWriteDeadline(time.Now().Add(controlWriteTimeout)) // never fails
	if _, err := c.control.Write(p); err != nil && translateError(err) != multiplex.ErrConnClosed {
		c.closeOnError(&ConnError{ClosedCriticalStream, "client stopped reading the control stream"})
	}
}

func (c *Conn) acceptUnidirectionalStreams() {
	reader := controlReader{flood: &c.flood}
	for {
		s, err := c.quic.AcceptUniStream(context.Background())
		if err != nil {
			return
		}
		c.goSupervised(func() {
			c.closeOnError(reader.read(s))
			s.CancelRead(quic.StreamErrorCode(StreamCreationError))
			s.ReleaseStreamCredit()
		})
	}
}

func (c *Conn) acceptRequests() {
	for {
		qs, err := c.quic.AcceptStream(context.Background())
		if err != nil || !c.awaitCapacity() {
			return
		}
		if !c.startRequest(qs) {
			resetStream(qs, RequestRejected) // the client may retry on another connection
			qs.ReleaseStreamCredit()
			c.closeOnError(c.flood.record(floodBadRequests))
		}
	}
}

// awaitCapacity waits until the connection may start another request. It returns false if the connection has ended.
func (c *Conn) awaitCapacity() bool {
	for !c.handler.HasCapacity() && c.numActiveRequests() >= guaranteedRequests {
		select {
		case <-time.After(capacityPollInterval):
		case <-c.quic.Context().Done():
			return false
		}
	}
	return true
}

func (c *Conn) numActiveRequests() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.activeRequests
}

// startRequest passes a stream to a worker. It returns false if the connection takes no more requests.
func (c *Conn) startRequest(qs *quic.Stream) bool {
	c.mu.Lock()
	state := c.drainState
	if state == drainFinalGoAwaySent {
		c.mu.Unlock()
		return false
	}
	c.nextStreamID = qs.StreamID() + 4
	if c.activeRequests == 0 {
		c.busySince = qs.StreamID()
	}
	c.activeRequests++
	c.mu.Unlock()
	c.tasks.Add(1)
	if state == drainAwaitingFirstRequest {
		c.Wake()
	}
	var s *Stream
	c.supervise(func() { s = c.handler.NewStream(!c.HandshakeComplete()) })
	if s == nil {
		c.requestEnded()
		return false
	}
	s.conn = c
	s.quic = qs
	c.workers.Go(c.workerGroup, (*streamTask)(s))
	return true
}

func (c *Conn) requestEnded() {
	c.mu.Lock()
	c.activeRequests--
	if c.activeRequests == 0 {
		c.idleSince = time.Now()
	}
	c.mu.Unlock()
	c.tasks.Done()
}

// HandshakeComplete reports whether the TLS handshake has succeeded.
func (c *Conn) HandshakeComplete() bool {
	select {
	case <-c.quic.HandshakeComplete():
		return true
	default:
		return false
	}
}

// enforceClosePolicy applies the Policy until the connection has ended. quic-go limits the duration of the handshake.
func (c *Conn) enforceClosePolicy() {
	done := c.quic.Context().Done()
	select {
	case <-c.quic.HandshakeComplete():
	case <-done:
		if !c.HandshakeComplete() {
			return
		}
	}
	c.mu.Lock()
	c.idleSince = time.Now()
	c.mu.Unlock()
	c.handler.OnHandshakeComplete()
	c.goSupervised(c.acceptUnidirectionalStreams)
	c.pingInterval = pingIntervalOf(c.quic)
	timer := time.NewTimer(c.pingInterval)
	defer timer.Stop()
	for {
		policy := c.handler.Policy()
		if c.closingIdle.Load() {
			policy = ClosePolicy{Drain: true, LingerTime: closeIdleLingerTime}
		}
		timer.Reset(min(c.applyClosePolicy(&policy, time.Now()), c.pingInterval))
		select {
		case <-timer.C:
		case <-c.wakeup:
		case <-done:
			return
		}
	}
}

// applyClosePolicy takes the next step towards closing the connection if it is due, and returns when to check again.
// Its caller must poll, because it is not woken when a request starts or ends.
func (c *Conn) applyClosePolicy(p *ClosePolicy, now time.Time) (wait time.Duration) {
	c.mu.Lock()
	state := c.drainState
	hadRequest := c.nextStreamID > 0
	active := c.activeRequests > 0
	idle := now.Sub(c.idleSince)
	c.mu.Unlock()
	if active {
		idle = 0
		if now.Sub(c.lastPing) >= c.pingInterval/2 {
			c.lastPing = now
			c.writeControl(appendFrameHeader(nil, frameReserved, 0))
		}
	}
	switch state {
	case drainNone:
		wait = p.FirstRequestTimeout - idle
		if hadRequest {
			wait = p.IdleTimeout - idle
		}
		if !p.Drain && wait > 0 {
			return max(min(wait, p.IdleTimeout), closePollInterval)
		}
	case drainAwaitingFirstRequest, drainFirstGoAwaySent:
		wait = p.DrainGracePeriod - now.Sub(c.drainStateSince)
		if wait > 0 && (state == drainFirstGoAwaySent || !hadRequest) {
			return wait
		}
	case drainFinalGoAwaySent:
		before := c.packetsSentAtLastCheck
		c.packetsSentAtLastCheck = c.quic.ConnectionStats().PacketsSent
		if !active &&
			(!hadRequest || (idle >= p.LingerTimeout && c.packetsSentAtLastCheck == before) || idle >= max(p.LingerTime, p.LingerTimeout)) {
			c.Shutdown()
		}
		return closePollInterval
	}
	c.advanceDrain(now)
	return 0
}

// advanceDrain enters the next stage of the graceful shutdown.
func (c *Conn) advanceDrain(now time.Time) {
	c.mu.Lock()
	c.drainState++
	state := c.drainState
	id := uint64(c.nextStreamID)
	c.mu.Unlock()
	c.drainStateSince = now
	if state == drainFirstGoAwaySent {
		id = maxRequestStreamID
	}
	if state >= drainFirstGoAwaySent {
		c.writeControl(quicvarint.Append(appendFrameHeader(nil, frameGoAway, quicvarint.Len(id)), id))
	}
}
