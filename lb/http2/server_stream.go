package http2

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/request"
)

// A ServerStream is one request and its response. The Handler allocates it, sets Request and UserData, and may reuse
// it. One goroutine may read while another writes.
type ServerStream struct {
	multiplex.Stream

	// MaxDataFrameSize is the maximum DATA payload in bytes. 0 means no additional limit.
	MaxDataFrameSize int
	// SendBufferSize is how many response bytes are buffered for a slow client before Write blocks.
	SendBufferSize int
	// LingerTime is how long the rest of the request body is read and discarded before the response ends. Some clients stop
	// reading at the end of the response, miss the window update they need to finish sending, and hang.
	LingerTime time.Duration

	c        *ServerConn
	id       uint32
	openedAt time.Time

	// The fields below are guarded by c.mu.
	cond                sync.Cond
	err                 error // why the stream ended prematurely
	bodyErr             error // protocol error in the body; the stream is reset after the response
	bytesSent           int64 // response bytes, including framing
	recvClosed          bool
	sendClosed          bool
	responseEnded       bool // END_STREAM has been queued; sendClosed is also set by a reset
	readCancelled       bool
	discardBody         bool // incoming data is dropped
	bodyBytesReceived   int64
	bodyRemaining       int64 // bytes still expected by Content-Length, or -1 if absent
	recvWindow          tunedWindow
	sendWindow          SendWindow
	body                bodyBuffer
	unreadBytes         int32 // the part of the request body that occupies the windows: what is buffered, and lastReadSize
	lastReadSize        int32 // the size of the chunk that Read last returned
	isBuffering         bool  // see BeginBuffering
	sendBuf             sendBuffer
	sendBufLowWater     int // wake the writer when sendBuf shrinks to this size
	inWriteQueue        bool
	waitingToSendHeader bool           // the stream is waiting to send headers, which flow control does not limit
	onClose             []func()       // callbacks registered by WatchClose, in registration order
	waitTimers          [2]*time.Timer // indexed by waitRead and waitWrite

	timerMu atomic.Pointer[sync.Mutex] // the connection mutex that onTimer locks; atomic because another connection may reuse the stream before a timer fires
}

func (s *ServerStream) init(c *ServerConn, id uint32) {
	s.Reset(request.HTTP20)
	s.MaxDataFrameSize = 0
	s.SendBufferSize = 0
	s.LingerTime = 0
	s.c = c
	s.id = id
	s.openedAt = c.floodGuard.inputArrivedAt
	s.cond.L = &c.mu
	s.err = nil
	s.bodyErr = nil
	s.recvClosed = false
	s.sendClosed = false
	s.responseEnded = false
	s.readCancelled = false
	s.discardBody = false
	s.bodyRemaining = -1
	s.bytesSent = 0
	s.bodyBytesReceived = 0
	s.sendBufLowWater = 0
	s.inWriteQueue = false
	s.waitingToSendHeader = false
	s.onClose = s.onClose[:0]
	s.recvWindow = newTunedWindow(c.limits.InitialStreamWindow)
	s.sendWindow = NewSendWindow(c.peerSettings.InitialWindow) // no lock needed: only the reading goroutine changes the peer's settings
}

// FreeLargeBuffers frees buffers that an unusual request made large. The Handler calls it between requests.
func (s *ServerStream) FreeLargeBuffers() {
	s.FreeLargeHeaderBuffer()
	s.body.releaseLastChunk()
	s.c = nil
}

// Indexes of waitTimers. One reader and one writer can wait on a stream at the same time.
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

// waitForClient is like wait, for a change that only the client can bring about.
func (s *ServerStream) waitForClient(kind int, until time.Time) bool {
	if kind == waitRead && !s.ClientOwesData() {
		return s.wait(kind, until)
	}
	meter := s.c.transport.WaitMeter()
	before := s.bodyBytesReceived
	meter.BeginWait()
	inTime := s.wait(kind, until)
	meter.EndWait(int(s.bodyBytesReceived - before))
	return inTime
}

// setTimer arms the timer for a wait. c.mu must be held.
func (s *ServerStream) setTimer(kind int, d time.Duration) {
	s.timerMu.Store(&s.c.mu)
	if t := s.waitTimers[kind]; t != nil {
		t.Reset(d)
	} else {
		s.waitTimers[kind] = time.AfterFunc(d, s.onTimer)
	}
}

// onTimer wakes waiters so that they check their deadlines. The stream may have been reused; a spurious wakeup is
// harmless.
func (s *ServerStream) onTimer() {
	mu := s.timerMu.Load()
	mu.Lock() // the waiter holds mu until it sleeps, so locking it keeps the broadcast from being missed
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

// WatchClose calls onClose once if the client resets the stream or disconnects before UnwatchClose, or immediately if
// it already has. onClose must not block or call the stream. Watches can be nested, as for subrequests.
func (s *ServerStream) WatchClose(onClose func()) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.err != nil {
		onClose()
		return
	}
	s.onClose = append(s.onClose, onClose)
}

// UnwatchClose cancels the most recent WatchClose. Its callback never runs after UnwatchClose returns.
func (s *ServerStream) UnwatchClose() {
	s.c.mu.Lock()
	s.onClose = s.onClose[:max(0, len(s.onClose)-1)]
	s.c.mu.Unlock()
}

// Abort resets the stream, which unblocks a concurrent read or write.
func (s *ServerStream) Abort() {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.err == nil && !s.sendClosed {
		s.reset(InternalError, multiplex.ErrCancelled)
	}
}

// reset sends RST_STREAM and fails the waiters with reason. c.mu must be held.
func (s *ServerStream) reset(code ErrorCode, reason error) {
	s.c.resetStream(s.id, code)
	s.c.closeStream(s, reason)
	s.c.flush()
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

// BytesSent returns the number of response bytes so far, including framing.
func (s *ServerStream) BytesSent() int64 {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.bytesSent
}

// Err returns the reason the response ended prematurely, or nil.
func (s *ServerStream) Err() error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.responseErr()
}

// responseErr is Err with c.mu held. A client that has the whole response may reset the stream instead of ending its request.
func (s *ServerStream) responseErr() error {
	if s.responseEnded {
		return nil
	}
	return s.err
}

// streamTask is the worker task that serves a stream.
type streamTask ServerStream

func (t *streamTask) Run() {
	s := (*ServerStream)(t)
	c := t.c
	c.supervise(func() {
		c.handler.Serve(s)
		c.finishStream(s)
		c.handler.Release(s)
	})
	c.supervise(c.flushAfterYield)
}

// writeTask is the worker task that finishes a partial write.
type writeTask ServerConn

func (t *writeTask) Run() {
	c := (*ServerConn)(t)
	c.supervise(c.writeUnsent)
}

// finishStream cleans up after Serve returns, and resets the stream if it is incomplete.
func (c *ServerConn) finishStream(s *ServerStream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.sendClosed && !s.recvClosed {
		c.waitForRequestEnd(s)
	}
	switch {
	case s.err == nil && (s.MalformedReason != "" || s.bodyErr != nil):
		c.resetStream(s.id, ProtocolError) // RST_STREAM is sent only now, after the error response (RFC 9113, 8.1.1)
	case !s.sendClosed && s.Canceled:
		c.resetStream(s.id, Cancel)
	case !s.sendClosed:
		c.resetStream(s.id, InternalError)
	case !s.recvClosed:
		c.resetStream(s.id, NoError) // the rest of the request is not needed (RFC 9113, 8.1)
	}
	s.recvClosed = true
	s.sendClosed = true
	s.onClose = s.onClose[:0]
	c.removeStream(s)
	if s.unreadBytes > 0 {
		c.discardUnreadBody(s)
		c.returnLastChunk(s)
	}
	c.releaseWindow(s)
	c.writeQueue.remove(s)
	s.sendBuf.clear()
	for _, t := range s.waitTimers {
		if t != nil {
			t.Stop()
		}
	}
}
