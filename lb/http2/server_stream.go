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

// Why a stream ends before its time. They end every wait on it.
var (
	// ErrClientReset: the client has sent RST_STREAM.
	ErrClientReset = errors.New("client reset the stream")
	// ErrConnGone: the connection has ended.
	ErrConnGone = errors.New("client closed the connection")
	// ErrStalled: the client let a wait last for too long.
	ErrStalled = errors.New("client timed out")
	// ErrCancelled: this side has given up the wait.
	ErrCancelled = errors.New("given up")
)

// ServerStream is one request and its reply. Its host makes it, with Request
// and Job, and may use it again. One goroutine may read while another writes.
type ServerStream struct {
	Request *request.Request
	Job     any // the host's own

	// Connect tells that the request asks for another protocol on the stream
	// (RFC 8441); TooLarge that its head exceeds the limits and is not whole;
	// Malformed how it breaks the rules of RFC 9113, so that it must be refused.
	// All are set before Serve.
	Connect, TooLarge bool
	Malformed         string
	// Chunk is how much one DATA frame holds at most, in bytes; 0: as much as
	// the client takes.
	Chunk int
	// Hold is how many bytes of the reply the stream keeps for a client that
	// does not take them at once, before Write waits.
	Hold int
	// BodyTimeout and SendTimeout bound the waits for bytes from the client and
	// for it to take some; 0: no bound.
	BodyTimeout, SendTimeout time.Duration
	// Linger is for how long the rest of a request is read away before its reply
	// ends. Some clients read nothing more behind that end, not even that they may
	// send the rest, and wait for ever.
	Linger time.Duration
	// BreakCode tells the client why its reply breaks off; 0: InternalError.
	BreakCode ErrorCode

	c     *ServerConn
	id    uint32
	begun time.Time
	buf   []byte // of the request's head

	// What follows belongs to the connection's lock.
	cond      sync.Cond
	err       error // why the stream has ended before its time
	fault     error // how the body breaks the rules; the stream ends behind the reply
	sent      int64 // bytes of the reply's frames
	recvEnd   bool  // nothing more comes
	sendEnd   bool  // nothing more is sent
	cancelled bool  // nobody reads any more
	discard   bool  // nobody will: what comes is dropped
	received  int64 // bytes of the body received
	announced int64 // bytes that Content-Length still promises; -1: nothing was said
	recv      RecvWindow
	send      SendWindow
	in, taken []byte // received; handed out
	held      held
	wanted    int // a wait ends when no more than so many bytes are held
	priority  Priority
	queued    bool
	heading   bool           // it waits to send a head, for which no window is needed
	gone      []func()       // one watch within another
	timers    [2]*time.Timer // that end waits

	timedUnder atomic.Pointer[sync.Mutex] // the lock under which a timer was set last
}

// open makes a stream ready for a request.
func (s *ServerStream) open(c *ServerConn, id uint32) {
	s.Connect, s.TooLarge, s.Malformed, s.Chunk, s.Hold, s.BodyTimeout, s.SendTimeout, s.Linger = false, false, "", 0, 0, 0, 0, 0
	s.BreakCode = 0
	s.c, s.id, s.begun, s.cond.L = c, id, c.conduct.now, &c.mu
	s.err, s.fault, s.recvEnd, s.sendEnd, s.cancelled, s.discard = nil, nil, false, false, false, false
	s.announced, s.sent, s.received = -1, 0, 0
	s.in, s.taken, s.wanted = s.in[:0], s.taken[:0], 0
	s.priority, s.queued, s.heading, s.gone = defaultPriority(), false, false, s.gone[:0]
	s.recv = NewRecvWindow(c.limits.Window)
	s.send = NewSendWindow(c.peer.InitialWindow) // which only the reader changes
}

// Trim gives back what one odd request has made large; the host calls it
// between two requests.
func (s *ServerStream) Trim() {
	const most = 32 << 10
	for _, b := range []*[]byte{&s.buf, &s.in, &s.taken} {
		if cap(*b) > most {
			*b = nil
		}
	}
	s.c = nil
}

// The waits of a stream, of which there may be one of each kind at a time.
const (
	reading = iota
	writing
)

// wait ends when something about the stream has changed, or false when the
// time is over. The lock is held.
func (s *ServerStream) wait(kind int, until time.Time) bool {
	if !until.IsZero() {
		left := time.Until(until)
		if left <= 0 {
			return false
		}
		s.wakeIn(kind, left)
	}
	s.cond.Wait()
	return true
}

// wakeIn sets the timer of a wait. The lock is held.
func (s *ServerStream) wakeIn(kind int, d time.Duration) {
	s.timedUnder.Store(&s.c.mu)
	if t := s.timers[kind]; t != nil {
		t.Reset(d)
	} else {
		s.timers[kind] = time.AfterFunc(d, s.expired)
	}
}

// expired ends a wait so that it looks at the clock. The stream may serve
// another request by now: a look too many is harmless.
func (s *ServerStream) expired() {
	mu := s.timedUnder.Load()
	mu.Lock() // behind the begin of the wait, which would miss this otherwise
	defer mu.Unlock()
	s.cond.Broadcast()
}

// deadline is when a wait of a bounded length that begins now must end.
func deadline(limit time.Duration) (t time.Time) {
	if limit > 0 {
		t = time.Now().Add(limit)
	}
	return t
}

// Read returns the next piece of the request's body, void at the next call,
// and io.EOF at its end; a *StreamError where the body breaks the rules.
func (s *ServerStream) Read() ([]byte, error) { return s.ReadWithin(s.BodyTimeout) }

// ReadWithin is Read with a bound of its own.
func (s *ServerStream) ReadWithin(limit time.Duration) ([]byte, error) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.recvEnd && len(s.in) == 0 {
		c.widen(s)
		c.flush()
	}
	until := deadline(limit)
	for {
		switch {
		case len(s.in) > 0:
			s.taken, s.in = s.in, s.taken[:0]
			c.credit(s, len(s.taken))
			c.flush()
			return s.taken, nil
		case s.err != nil:
			return nil, s.err
		case s.fault != nil:
			return nil, s.fault
		case s.recvEnd:
			return nil, io.EOF
		case s.cancelled:
			return nil, ErrCancelled
		}
		if !s.wait(reading, until) {
			return nil, ErrStalled
		}
	}
}

// ReadWhole returns the whole body if all of it is here; nothing is left to
// read then.
func (s *ServerStream) ReadWhole() ([]byte, bool) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.recvEnd || s.err != nil || s.fault != nil || len(s.in) == 0 {
		return nil, false
	}
	s.taken, s.in = s.in, s.taken[:0]
	c.credit(s, len(s.taken))
	return s.taken, true
}

// CancelRead ends a Read that waits on another goroutine, and all that follow.
func (s *ServerStream) CancelRead() {
	s.c.mu.Lock()
	s.cancelled = true
	s.cond.Broadcast()
	s.c.mu.Unlock()
}

// Watch calls gone once if the client resets the stream or leaves before
// Unwatch, at once if it has done so already. gone must not block, nor call
// the stream. A part of a reply may watch within the watch of the whole.
func (s *ServerStream) Watch(gone func()) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.err != nil {
		gone()
		return
	}
	s.gone = append(s.gone, gone)
}

// Unwatch ends the last Watch; its gone never runs after it has returned.
func (s *ServerStream) Unwatch() {
	s.c.mu.Lock()
	s.gone = s.gone[:max(0, len(s.gone)-1)]
	s.c.mu.Unlock()
}

// Pause waits, but not for a client that has left.
func (s *ServerStream) Pause(d time.Duration) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for until := time.Now().Add(d); s.err == nil; {
		if !s.wait(writing, until) {
			return nil
		}
	}
	return s.err
}

// Sent is how many bytes of frames the reply has taken so far.
func (s *ServerStream) Sent() int64 {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.sent
}

// Err tells why the stream has ended before its time; nil: it has not.
func (s *ServerStream) Err() error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.err
}

// do serves a stream on the worker's goroutine, or sends what the client did
// not take at once.
func (c *ServerConn) do(s *ServerStream) {
	if s == nil {
		c.sendRest()
		return
	}
	c.host.Serve(s)
	c.finish(s)
}

// restPatience is how long the rest of a request may take to come whose reply
// is complete.
const restPatience = time.Second

// awaitRest lets the rest of a request come, as far as its window allows.
// Clients of many makes lose a complete reply that RST_STREAM follows closely.
// The lock is held.
func (c *ServerConn) awaitRest(s *ServerStream) {
	s.discard, s.gone = true, s.gone[:0]
	c.dropInput(s)
	c.flush()
	for until := deadline(restPatience); !s.recvEnd; {
		if !s.wait(reading, until) {
			return
		}
	}
}

// lingers tells whether more of the request is to come than its window lets in.
func (s *ServerStream) lingers() bool {
	return s.Linger > 0 && !s.recvEnd && !s.discard && (s.announced < 0 || s.announced > int64(s.recv.left))
}

// readAway reads the rest of a request, if that exceeds its window, before its
// reply ends, for as long as it comes and Linger allows. Who still reads it is
// told that it is given up. The lock is held.
func (s *ServerStream) readAway() {
	c := s.c
	if !s.lingers() {
		return
	}
	s.discard, s.cancelled = true, true
	s.cond.Broadcast()
	c.widen(s)
	c.dropInput(s)
	c.flush()
	end := time.Now().Add(s.Linger)
	for until, got := deadline(restPatience), s.received; !s.recvEnd; {
		if !s.wait(reading, until) {
			break
		}
		if s.received != got && time.Now().Before(end) {
			until, got = deadline(restPatience), s.received
		}
	}
	s.Linger = 0
}

// widen opens the window of a stream whose body is being read; the lock is held.
func (c *ServerConn) widen(s *ServerStream) {
	if update := s.recv.Grow(bodyWindow); update > 0 {
		c.output.close(AppendWindowUpdate(c.output.open(), s.id, update))
	}
}

// dropInput forgets what came and was not read; the lock is held.
func (c *ServerConn) dropInput(s *ServerStream) {
	if left := len(s.in); left > 0 {
		s.in = s.in[:0]
		if s.Linger == 0 {
			s = nil // its window stays closed
		}
		c.credit(s, left)
	}
}

// finish ends a stream that was served, whole or not.
func (c *ServerConn) finish(s *ServerStream) {
	c.mu.Lock()
	if s.sendEnd && !s.recvEnd {
		c.awaitRest(s)
	}
	switch {
	case s.err == nil && (s.Malformed != "" || s.fault != nil):
		c.resetStream(s.id, ProtocolError) // behind the refusal (RFC 9113, 8.1.1)
	case !s.sendEnd:
		c.resetStream(s.id, cmp.Or(s.BreakCode, InternalError))
	case !s.recvEnd:
		c.resetStream(s.id, NoError) // the rest of the request is of no use (RFC 9113, 8.1)
	}
	s.recvEnd, s.sendEnd, s.gone = true, true, s.gone[:0]
	c.dropInput(s)
	c.remove(s)
	c.queue.leave(s)
	s.held.clear()
	for _, t := range s.timers {
		if t != nil {
			t.Stop()
		}
	}
	c.mu.Unlock()
	c.host.Release(s)
	c.flushLate()
}
