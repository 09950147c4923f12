package http2

import (
	"time"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// A ClientStream is one full-duplex request and response on a Client. One goroutine may call Write or WriteTrailers
// while another uses the other methods. Interrupt may be called from any goroutine.
type ClientStream struct {
	c            *Client
	id           uint32
	hashNext     *ClientStream // next in the same bucket of Client.table
	prev, next   *ClientStream // links in the client's stream list
	readWaiter   waiter
	writeWaiter  waiter
	readDeadline int64 // wire.Now, or 0 for none
	writeTimeout time.Duration
	onSlowRead   func()
	slowReadAt   int64 // wire.Now, or 0 for none
	interrupted  bool

	// The fields below are guarded by c.mu.

	sendWindow SendWindow
	recvWindow RecvWindow
	blocked    bool // blocked on sending
	sentEnd    bool // END_STREAM was sent
	wasReset   bool // either side reset the stream
	openBytes  int64

	wakeQueued, updated bool     // see Client.markUpdated
	failure             *Failure // why the response cannot complete
	hints               request.Header
	hasHints            bool // there are unread early hints
	interims            int  // number of 1xx responses
	header              request.Header
	headerLimit         int
	status              int
	gotHeader           bool // the final header is complete
	noBody              bool // DATA is not allowed
	contentLength       int64
	bodyBytes           int64
	in, chunk           []byte // body data: buffered, and last returned by Next
	gotEnd              bool   // END_STREAM was received
	trailers            request.Header
}

// maxInterimResponses limits the 1xx responses per stream.
const maxInterimResponses = 64

// allocStream returns a stream from the free list, or a new one.
func (c *Client) allocStream() *ClientStream {
	if s := c.freeStreams; s != nil {
		c.freeStreams, s.next = s.next, nil
		return s
	}
	s := &ClientStream{}
	s.readWaiter.init()
	s.writeWaiter.init()
	return s
}

// ClientRequest describes the request that opens a stream.
type ClientRequest struct {
	// Header is the request line and headers in HTTP/1.1 format. Connection-specific headers are dropped and Host
	// becomes :authority.
	Header []byte
	// Secure selects the https scheme.
	Secure bool
	// MaxResponseHeaderSize limits the response header list size (RFC 9113, 6.5.2). Values below 64 KB are raised to 64
	// KB.
	MaxResponseHeaderSize int
	// NoResponseBody means that the response has no body regardless of its headers, as for HEAD.
	NoResponseBody bool
	// Body is the request body or its first part.
	Body []byte
	// End reports that Body is the whole body.
	End bool
}

// Open starts a request, using a reservation made by Reserve. taken is the number of body bytes sent; the caller sends
// the rest with Write. An error is a *Failure for a request that never reached the peer, and also consumes the
// reservation.
func (c *Client) Open(o *ClientRequest) (s *ClientStream, taken int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing || c.writeErr != nil || c.nextID > maxStreamID {
		c.releaseSlot()
		c.closeIfDone()
		return nil, 0, unprocessedFailure("upstream connection is about to close")
	}
	s = c.allocStream()
	s.init(c, o)
	c.nextID += 2
	c.addStream(s)
	before := len(c.out)
	end := o.End && len(o.Body) == 0
	c.appendRequest(s, o, end)
	if len(o.Body) > 0 {
		taken = c.appendData(s, o.Body, o.End)
	}
	s.openBytes = int64(len(c.out) - before)
	c.flush()
	return s, taken, nil
}

// init resets s for a new request. c.mu must be held.
func (s *ClientStream) init(c *Client, o *ClientRequest) {
	s.c, s.id = c, c.nextID
	s.readWaiter.reset()
	s.writeWaiter.reset()
	s.readDeadline, s.writeTimeout, s.onSlowRead, s.slowReadAt, s.interrupted = 0, 0, nil, 0, false
	s.sendWindow, s.recvWindow = NewSendWindow(c.peer.InitialWindow), NewRecvWindow(clientWindow)
	s.blocked, s.sentEnd, s.wasReset = false, false, false
	s.wakeQueued, s.updated, s.failure = false, false, nil
	s.hasHints, s.interims, s.status, s.gotHeader, s.noBody = false, 0, 0, false, o.NoResponseBody
	s.headerLimit = max(o.MaxResponseHeaderSize, minHeaderLimit)
	s.contentLength, s.bodyBytes, s.gotEnd = -1, 0, false
	s.in, s.chunk = s.in[:0], s.chunk[:0]
	s.header.Reset(s.header.Buf[:0])
	s.trailers.Reset(s.trailers.Buf[:0])
}

// fail records why the response cannot complete. c.mu must be held.
func (s *ClientStream) fail(f *Failure) {
	if s.failure == nil && !s.gotEnd {
		s.failure = f
	}
	s.updated, s.blocked = true, false
	s.readWaiter.wake()
	s.writeWaiter.wake()
}

// Sent returns the number of bytes, including framing, that Open queued.
func (s *ClientStream) Sent() int64 { return s.openBytes }

// SetReadTimeout sets the deadline for subsequent Wait calls to d after now (wire.Now). A d of 0 means no timeout.
func (s *ClientStream) SetReadTimeout(now int64, d time.Duration) {
	s.readDeadline = deadlineAfter(now, d)
}

// SetWriteTimeout sets how long Write may block without making progress; 0 means no timeout. It must not be called
// during a Write.
func (s *ClientStream) SetWriteTimeout(d time.Duration) { s.writeTimeout = d }

// OnSlowRead arranges for f to be called once, on the waiting goroutine, if the next Wait blocks for longer than after.
func (s *ClientStream) OnSlowRead(now int64, after time.Duration, f func()) {
	s.onSlowRead, s.slowReadAt = f, now+int64(after)
}

// Interrupt makes the current or next Wait return wire.ErrInterrupted.
func (s *ClientStream) Interrupt() {
	s.c.mu.Lock()
	s.interrupted = true
	s.c.mu.Unlock()
	s.readWaiter.wake()
}

// Wait blocks until something has arrived since the last Wait; use ResponseHeader, Next and Trailers to get it. The
// error is wire.ErrTimeout or wire.ErrInterrupted.
func (s *ClientStream) Wait() error {
	for {
		s.c.mu.Lock()
		updated, interrupted := s.updated, s.interrupted
		s.updated = false
		s.c.mu.Unlock()
		switch {
		case updated:
			return nil
		case interrupted:
			return wire.ErrInterrupted
		}
		now := wire.Now()
		switch {
		case s.readDeadline != 0 && now >= s.readDeadline:
			s.c.stopReuseIfSilent(now)
			return wire.ErrTimeout
		case s.slowReadAt != 0 && now >= s.slowReadAt:
			s.slowReadAt = 0
			s.onSlowRead()
		default:
			s.readWaiter.sleep(now, earlierDeadline(s.readDeadline, s.slowReadAt))
		}
	}
}

// deadConnThreshold is how long a connection must have been silent, when one of its streams times out, to be presumed
// dead.
const deadConnThreshold = 5 * time.Second

// stopReuseIfSilent prevents new streams on a connection that is presumed dead.
func (c *Client) stopReuseIfSilent(now int64) {
	c.mu.Lock()
	if now-c.lastReadAt >= int64(deadConnThreshold) {
		c.closing = true
	}
	c.mu.Unlock()
}

// ResponseHeader copies the next received header, 103 Early Hints or the final one, into h in HTTP/1 format. Its bytes
// are appended to buf, which must be empty. The status is 0 if none has arrived yet. An error is a *Failure.
func (s *ClientStream) ResponseHeader(h *request.Header, buf []byte) (status int, err error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	switch {
	case s.hasHints:
		s.hasHints = false
		copyHeader(h, &s.hints, buf)
		return 103, nil
	case s.gotHeader:
		copyHeader(h, &s.header, buf)
		return s.status, nil
	case s.failure != nil:
		return 0, s.failure
	}
	return 0, nil
}

// copyHeader copies src to dst, appending its bytes to buf.
func copyHeader(dst, src *request.Header, buf []byte) {
	dst.Reset(append(buf, src.Buf...))
	dst.CRLF = src.CRLF
	for _, f := range src.Fields {
		dst.Append(f)
	}
}

// ContentLength returns the declared body length, 0 if the response ended without a body, or -1 if the length is
// unknown.
func (s *ClientStream) ContentLength() int64 {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.contentLength < 0 && s.gotEnd && s.bodyBytes == 0 && !s.noBody && len(s.trailers.Fields) == 0 {
		return 0
	}
	return s.contentLength
}

// Next returns the buffered body data, which is valid until the next call. done reports the end of the body. An empty
// chunk without done or an error means that no data has arrived yet. An error is a *Failure.
func (s *ClientStream) Next() (chunk []byte, done bool, err error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.returnFlowCredit(len(s.chunk))
	s.c.flush()
	s.chunk, s.in = s.in, releaseBodyBuffer(s.chunk)
	switch {
	case s.gotEnd:
		return s.chunk, true, nil
	case len(s.chunk) == 0 && s.failure != nil:
		return nil, false, s.failure
	}
	return s.chunk, false, nil
}

// returnFlowCredit returns n consumed bytes to the stream's receive window. The caller must flush the WINDOW_UPDATE.
func (s *ClientStream) returnFlowCredit(n int) {
	if n == 0 || s.gotEnd || s.wasReset {
		return
	}
	if update := s.recvWindow.Consume(n); update > 0 {
		s.c.out = AppendWindowUpdate(s.c.out, s.id, update)
	}
}

// Trailers copies the trailers into h after Next has reported done. Fields that are not allowed in trailers are marked
// as skipped.
func (s *ClientStream) Trailers(h *request.Header, buf []byte) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if len(s.trailers.Fields) == 0 {
		return
	}
	copyHeader(h, &s.trailers, buf)
	for i := range h.Fields {
		h.Fields[i].Skip = !h.Fields[i].ID.AllowedInTrailer()
	}
}

// Cancel resets the stream and unblocks a concurrent Write. The caller must still call Close.
func (s *ClientStream) Cancel() {
	c := s.c
	c.mu.Lock()
	s.cancel()
	s.blocked = false
	c.flush()
	c.mu.Unlock()
	s.writeWaiter.wake()
}

// cancel queues RST_STREAM unless both sides have finished. c.mu must be held.
func (s *ClientStream) cancel() {
	if !s.wasReset && !(s.gotEnd && s.sentEnd) {
		s.wasReset = true
		s.c.out = AppendRSTStream(s.c.out, s.id, Cancel)
	}
}

// Close releases the stream, resetting it if it is unfinished.
func (s *ClientStream) Close() {
	c := s.c
	c.mu.Lock()
	s.cancel()
	c.removeStream(s)
	c.releaseSlot()
	c.flush()
	c.closeIfDone()
	s.in, s.chunk = releaseBodyBuffer(s.in), releaseBodyBuffer(s.chunk)
	s.next, c.freeStreams = c.freeStreams, s
	c.mu.Unlock()
}
