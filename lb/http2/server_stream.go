package http2

import (
	"cmp"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

// Errors for a stream that ends prematurely. They unblock all waits on the stream.
var (
	// ErrClientReset means that the client sent RST_STREAM.
	ErrClientReset = errors.New("client reset the stream")
	// ErrConnClosed means that the connection has ended.
	ErrConnClosed = errors.New("client closed the connection")
	// ErrClientTimeout means that a read from or write to the client timed out.
	ErrClientTimeout = errors.New("client timed out")
	// ErrCancelled means that the server canceled the read.
	ErrCancelled = errors.New("given up")
)

// A ServerStream is one request and its response. The Handler allocates it, sets Request and UserData, and may reuse
// it. One goroutine may read while another writes.
type ServerStream struct {
	Request  *request.Request
	UserData any // for use by the Handler

	// ExtendedConnect marks an RFC 8441 request for another protocol. TooLarge means that the headers exceeded the
	// limits and are incomplete. Malformed describes a violation of RFC 9113 for which the request must be rejected.
	// All are set before Serve is called.
	ExtendedConnect, TooLarge bool
	Malformed                 string
	// ChunkSize is the maximum DATA payload in bytes. 0 means no additional limit.
	ChunkSize int
	// BufferSize is how many response bytes are buffered for a slow client before Write blocks.
	BufferSize int
	// BodyTimeout and SendTimeout limit each wait for the client to send or accept data. 0 means no timeout.
	BodyTimeout, SendTimeout time.Duration
	// Linger is how long the rest of the request body is read and discarded before the response ends. Some clients stop
	// reading at the end of the response, miss the window update they need to finish sending, and hang.
	Linger time.Duration
	// ResetCode is the RST_STREAM code for an aborted response. 0 means InternalError.
	ResetCode ErrorCode

	c        *ServerConn
	id       uint32
	openedAt time.Time
	buf      []byte // buffer for the request headers

	// The fields below are guarded by c.mu.
	cond          sync.Cond
	err           error // why the stream ended prematurely
	bodyErr       error // protocol error in the body; the stream is reset after the response
	sent          int64 // response bytes, including framing
	recvEnd       bool  // the receive side is closed
	sendEnd       bool  // the send side is closed
	cancelled     bool  // reads are canceled
	discard       bool  // incoming data is dropped
	received      int64 // body bytes received
	bodyRemaining int64 // bytes still expected by Content-Length, or -1 if absent
	recv          RecvWindow
	send          SendWindow
	in, lastRead  []byte // body data: buffered, and last returned by Read
	sendBuf       sendBuffer
	lowWater      int // wake the writer when sendBuf shrinks to this size
	priority      Priority
	queued        bool
	headerPending bool           // waiting to send headers, which need no window
	onClose       []func()       // nested Watch callbacks
	timers        [2]*time.Timer // indexed by waitRead and waitWrite

	timerMu atomic.Pointer[sync.Mutex] // the mutex under which a timer was last set
}

// init resets s for a new request.
func (s *ServerStream) init(c *ServerConn, id uint32) {
	s.ExtendedConnect, s.TooLarge, s.Malformed, s.ChunkSize, s.BufferSize, s.BodyTimeout, s.SendTimeout, s.Linger = false, false, "", 0, 0, 0, 0, 0
	s.ResetCode = 0
	s.c, s.id, s.openedAt, s.cond.L = c, id, c.flood.now, &c.mu
	s.err, s.bodyErr, s.recvEnd, s.sendEnd, s.cancelled, s.discard = nil, nil, false, false, false, false
	s.bodyRemaining, s.sent, s.received = -1, 0, 0
	s.in, s.lastRead, s.lowWater = s.in[:0], s.lastRead[:0], 0
	s.priority, s.queued, s.headerPending, s.onClose = defaultPriority(), false, false, s.onClose[:0]
	s.recv = NewRecvWindow(c.limits.Window)
	s.send = NewSendWindow(c.peer.InitialWindow) // only the reader changes c.peer
}

// Trim frees buffers that an unusual request made large. The Handler calls it between requests.
func (s *ServerStream) Trim() {
	const maxRetained = 32 << 10
	for _, b := range []*[]byte{&s.buf, &s.in, &s.lastRead} {
		if cap(*b) > maxRetained {
			*b = nil
		}
	}
	s.c = nil
}

// The kinds of wait. A stream can have one of each at a time.
const (
	waitRead = iota
	waitWrite
)

// wait blocks until the stream's state may have changed. It returns false if until has passed. c.mu must be held.
func (s *ServerStream) wait(kind int, until time.Time) bool {
	if !until.IsZero() {
		left := time.Until(until)
		if left <= 0 {
			return false
		}
		s.setTimer(kind, left)
	}
	s.cond.Wait()
	return true
}

// setTimer arms the timer for a wait. c.mu must be held.
func (s *ServerStream) setTimer(kind int, d time.Duration) {
	s.timerMu.Store(&s.c.mu)
	if t := s.timers[kind]; t != nil {
		t.Reset(d)
	} else {
		s.timers[kind] = time.AfterFunc(d, s.onTimer)
	}
}

// onTimer wakes waiters so that they check their deadlines. The stream may have been reused; a spurious wakeup is
// harmless.
func (s *ServerStream) onTimer() {
	mu := s.timerMu.Load()
	mu.Lock() // ensures that the waiter is asleep and cannot miss the broadcast
	defer mu.Unlock()
	s.cond.Broadcast()
}

// deadlineFromNow returns the deadline for timeout, or the zero time if there is no timeout.
func deadlineFromNow(timeout time.Duration) (t time.Time) {
	if timeout > 0 {
		t = time.Now().Add(timeout)
	}
	return t
}

// Read returns the next chunk of the request body, which is valid until the next call. It returns io.EOF at the end and
// a *StreamError for a malformed body.
func (s *ServerStream) Read() ([]byte, error) { return s.ReadWithTimeout(s.BodyTimeout) }

// ReadWithTimeout is like Read but uses timeout instead of BodyTimeout.
func (s *ServerStream) ReadWithTimeout(timeout time.Duration) ([]byte, error) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.recvEnd && len(s.in) == 0 {
		c.growWindow(s)
		c.flush()
	}
	until := deadlineFromNow(timeout)
	for {
		switch {
		case len(s.in) > 0:
			s.lastRead, s.in = s.in, s.lastRead[:0]
			c.returnFlowCredit(s, len(s.lastRead))
			c.flush()
			return s.lastRead, nil
		case s.err != nil:
			return nil, s.err
		case s.bodyErr != nil:
			return nil, s.bodyErr
		case s.recvEnd:
			return nil, io.EOF
		case s.cancelled:
			return nil, ErrCancelled
		}
		if !s.wait(waitRead, until) {
			return nil, ErrClientTimeout
		}
	}
}

// ReadBufferedBody consumes and returns the whole body if all of it has arrived.
func (s *ServerStream) ReadBufferedBody() ([]byte, bool) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.recvEnd || s.err != nil || s.bodyErr != nil || len(s.in) == 0 {
		return nil, false
	}
	s.lastRead, s.in = s.in, s.lastRead[:0]
	c.returnFlowCredit(s, len(s.lastRead))
	return s.lastRead, true
}

// CancelRead unblocks a concurrent Read and cancels all later ones.
func (s *ServerStream) CancelRead() {
	s.c.mu.Lock()
	s.cancelled = true
	s.cond.Broadcast()
	s.c.mu.Unlock()
}

// Watch calls onClose once if the client resets the stream or disconnects before Unwatch, or immediately if it already
// has. onClose must not block or call the stream. Watches can be nested, as for subrequests.
func (s *ServerStream) Watch(onClose func()) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.err != nil {
		onClose()
		return
	}
	s.onClose = append(s.onClose, onClose)
}

// Unwatch cancels the most recent Watch. Its callback never runs after Unwatch returns.
func (s *ServerStream) Unwatch() {
	s.c.mu.Lock()
	s.onClose = s.onClose[:max(0, len(s.onClose)-1)]
	s.c.mu.Unlock()
}

// Sleep blocks for d. It returns early with an error if the stream ends.
func (s *ServerStream) Sleep(d time.Duration) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for until := time.Now().Add(d); s.err == nil; {
		if !s.wait(waitWrite, until) {
			return nil
		}
	}
	return s.err
}

// Sent returns the number of response bytes so far, including framing.
func (s *ServerStream) Sent() int64 {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.sent
}

// Err returns the reason the stream ended prematurely, or nil.
func (s *ServerStream) Err() error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.err
}

// runTask runs on a worker. It serves s or, if s is nil, finishes a partial write.
func (c *ServerConn) runTask(s *ServerStream) {
	if s == nil {
		c.writeUnsent()
		return
	}
	c.handler.Serve(s)
	c.finishStream(s)
}

// discardTimeout is how long to wait for the rest of a request once its response is complete.
const discardTimeout = time.Second

// waitForRequestEnd waits for the rest of the request, without opening its window. Many clients lose a complete
// response if RST_STREAM follows it closely. c.mu must be held.
func (c *ServerConn) waitForRequestEnd(s *ServerStream) {
	s.discard, s.onClose = true, s.onClose[:0]
	c.dropInput(s)
	c.flush()
	for until := deadlineFromNow(discardTimeout); !s.recvEnd; {
		if !s.wait(waitRead, until) {
			return
		}
	}
}

// needsLinger reports whether lingering is enabled and the rest of the request may exceed its window.
func (s *ServerStream) needsLinger() bool {
	return s.Linger > 0 && !s.recvEnd && !s.discard && (s.bodyRemaining < 0 || s.bodyRemaining > int64(s.recv.available))
}

// discardRequestBody discards the rest of a request that exceeds its window, before the response ends. It continues
// while data keeps arriving, for at most Linger, and cancels any concurrent read. c.mu must be held.
func (s *ServerStream) discardRequestBody() {
	c := s.c
	if !s.needsLinger() {
		return
	}
	s.discard, s.cancelled = true, true
	s.cond.Broadcast()
	c.growWindow(s)
	c.dropInput(s)
	c.flush()
	end := time.Now().Add(s.Linger)
	for until, got := deadlineFromNow(discardTimeout), s.received; !s.recvEnd; {
		if !s.wait(waitRead, until) {
			break
		}
		if s.received != got && time.Now().Before(end) {
			until, got = deadlineFromNow(discardTimeout), s.received
		}
	}
	s.Linger = 0
}

// growWindow raises the stream's receive window to bodyWindow. c.mu must be held.
func (c *ServerConn) growWindow(s *ServerStream) {
	if update := s.recv.Grow(bodyWindow); update > 0 {
		c.output.commit(AppendWindowUpdate(c.output.buf(), s.id, update))
	}
}

// dropInput discards unread body data. c.mu must be held.
func (c *ServerConn) dropInput(s *ServerStream) {
	if left := len(s.in); left > 0 {
		s.in = s.in[:0]
		if s.Linger == 0 {
			s = nil // the stream's window stays closed
		}
		c.returnFlowCredit(s, left)
	}
}

// finishStream cleans up after Serve returns, and resets the stream if it is incomplete.
func (c *ServerConn) finishStream(s *ServerStream) {
	c.mu.Lock()
	if s.sendEnd && !s.recvEnd {
		c.waitForRequestEnd(s)
	}
	switch {
	case s.err == nil && (s.Malformed != "" || s.bodyErr != nil):
		c.resetStream(s.id, ProtocolError) // after the error response (RFC 9113, 8.1.1)
	case !s.sendEnd:
		c.resetStream(s.id, cmp.Or(s.ResetCode, InternalError))
	case !s.recvEnd:
		c.resetStream(s.id, NoError) // the rest of the request is not needed (RFC 9113, 8.1)
	}
	s.recvEnd, s.sendEnd, s.onClose = true, true, s.onClose[:0]
	c.dropInput(s)
	c.removeStream(s)
	c.queue.remove(s)
	s.sendBuf.clear()
	for _, t := range s.timers {
		if t != nil {
			t.Stop()
		}
	}
	c.mu.Unlock()
	c.handler.Release(s)
	c.flushAfterYield()
}
