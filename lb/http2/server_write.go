package http2

import (
	"time"

	"github.com/weir-lb/weir/lb/multiplex"
)

// streamBytesBeforeYield is how many bytes a stream may queue before yielding to waiting streams: about one TLS record.
const streamBytesBeforeYield = 16 << 10

// tinyFrameSize is a threshold in bytes for detecting clients that force tiny writes (CVE-2019-9511). A DATA frame that
// has to be cut below this size, usually by a small flow control window, counts toward the connection's flood limit.
const tinyFrameSize = 64

// Write sends part of the response body; end marks the last part. It blocks when the client is not accepting data and
// the stream's buffer is full.
func (s *ServerStream) Write(p []byte, end bool) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.write(p, end)
}

// write is Write with c.mu held.
func (s *ServerStream) write(p []byte, end bool) error {
	c := s.c
	if end {
		s.discardRequestBody()
	}
	if s.sendBuf.size > 0 { // queue data that an earlier WriteOrBuffer left buffered, now with END_STREAM if this call ends the response
		s.sendBuf.endStream = end && len(p) == 0
		c.writeQueue.push(s)
		c.scheduleStreams()
	}
	if _, stalled := s.enqueueData(p, end, s.SendTimeout); stalled {
		s.resetOnTimeout()
	}
	return s.responseErr()
}

// WriteOrBuffer is like Write, for callers that a slow client must not block. It always accepts all of p. slow reports
// that the client is not keeping up, so further data should be spooled elsewhere.
func (s *ServerStream) WriteOrBuffer(p []byte, end bool) (slow bool, err error) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	// Buffer p without ending the stream: the rest of the request body must be discarded first, which may block, so a
	// later Write does both.
	if end && s.mustDiscardRestOfBody() {
		s.sendBuf.write(p)
		return false, s.err
	}
	if rest, stalled := s.enqueueData(p, end, multiplex.SlowClientWriteWait); stalled {
		s.sendBuf.write(rest)
		s.sendBuf.endStream = end
		c.writeQueue.push(s)
		return true, nil
	}
	return false, s.err
}

// Finish completes the response body. If end is set it also ends the stream; otherwise trailers may follow. It blocks
// until all written data has been sent or moved to the connection's output.
func (s *ServerStream) Finish(end bool) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if err := s.write(nil, end); err != nil {
		return err
	}
	for s.sendBuf.size > 0 && s.err == nil {
		s.c.flushNow() // send queued output to make room for the stream's buffered data
		if !s.waitForSendProgress(deadlineFromNow(s.SendTimeout), 0) {
			s.resetOnTimeout()
		}
	}
	return s.responseErr()
}

// Flush sends the connection's queued output without blocking.
func (s *ServerStream) Flush() error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flush()
	return s.responseErr()
}

// enqueueData appends DATA frames while it can, and then fills the stream's buffer. If that is full, it waits up to
// timeout for progress; on timeout it sets stalled and returns the unwritten data. c.mu must be held.
func (s *ServerStream) enqueueData(p []byte, end bool, timeout time.Duration) (rest []byte, stalled bool) {
	c := s.c
	for written := 0; len(p) > 0 && s.err == nil; {
		n := 0
		if s.sendBuf.size == 0 && (written < streamBytesBeforeYield || c.writeQueue.numStreams == 0) {
			n = s.nextFrameSize(len(p))
			if n == 0 {
				c.flushNow()
				n = s.nextFrameSize(len(p))
			}
		}
		switch space := max(s.SendBufferSize, streamBytesBeforeYield) - s.sendBuf.size; {
		case s.err != nil:
		case n > 0:
			s.appendDataFrame(p[:n], end && n == len(p))
			p = p[n:]
			written += n
		case space > 0:
			n = min(space, len(p))
			s.sendBuf.write(p[:n])
			p = p[n:]
			c.writeQueue.push(s)
			c.scheduleStreams()
		default:
			c.flushNow()
			if !s.waitForSendProgress(deadlineFromNow(timeout), max(s.SendBufferSize, streamBytesBeforeYield)/2) {
				return p, true
			}
		}
	}
	if end && s.err == nil && !s.sendClosed {
		if s.sendBuf.size > 0 {
			s.sendBuf.endStream = true
		} else {
			s.appendDataFrame(nil, true)
		}
	}
	return nil, false
}

// sendBuffered moves about one streamBytesBeforeYield from the stream's buffer to the output.
func (s *ServerStream) sendBuffered() {
	for written := 0; written < streamBytesBeforeYield && s.sendBuf.size > 0; {
		p := s.sendBuf.peek()
		n := s.nextFrameSize(len(p))
		if n == 0 {
			break
		}
		s.appendDataFrame(p[:n], s.sendBuf.endStream && n == s.sendBuf.size)
		s.sendBuf.discard(n)
		written += n
	}
	switch {
	case s.sendBuf.size > 0:
		s.c.writeQueue.push(s)
	case s.sendClosed:
		s.sendBuf.endStream = false
	}
	if s.sendBuf.size <= s.sendBufLowWater {
		s.cond.Broadcast()
	}
}

// nextFrameSize returns how many of n bytes fit in the next DATA frame.
func (s *ServerStream) nextFrameSize(n int) int {
	c := s.c
	if c.output.full() {
		return 0
	}
	limit := min(n, DefaultFrameSize, s.sendWindow.Size(), c.sendWindow.Size())
	if s.MaxDataFrameSize > 0 {
		limit = min(limit, s.MaxDataFrameSize)
	}
	if limit < tinyFrameSize && limit < n && limit > 0 {
		c.output.tinyDataFrames++
	}
	return max(limit, 0)
}

func (s *ServerStream) appendDataFrame(p []byte, end bool) {
	c := s.c
	h := FrameHeader{Length: len(p), Type: FrameData, Stream: s.id}
	if end {
		h.Flags = FlagEndStream
	}
	c.output.commit(append(AppendFrameHeader(c.output.buf(), h), p...))
	c.output.dataFramesSent++
	s.bytesSent += int64(FrameHeaderSize + len(p))
	s.sendWindow.Consume(len(p))
	c.sendWindow.Consume(len(p))
	if end {
		s.endResponse()
	}
}

// ReleaseConnLimits releases the request's limit_conn slots, which are still held if the response never completed. It
// takes the connection's lock because queued frames may still complete the response.
func (s *ServerStream) ReleaseConnLimits() {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.Request.ReleaseLimitConnSlots()
}

// endResponse marks the response as complete and releases its limit_conn slots. A request thus counts against
// limit_conn while flow control delays its response, but not once the client can receive all of it.
func (s *ServerStream) endResponse() {
	s.Request.ReleaseLimitConnSlots()
	s.sendClosed = true
	s.responseEnded = true
	if s.recvClosed {
		s.c.removeStream(s)
	}
}

// waitForSendProgress blocks until the stream's send buffer has shrunk or the stream has ended, and returns false on
// timeout. To limit wakeups, it is signaled when at most limit bytes remain buffered.
func (s *ServerStream) waitForSendProgress(until time.Time, limit int) bool {
	s.sendBufLowWater = limit
	defer func() { s.sendBufLowWater = 0 }()
	for before := s.sendBuf.size; s.sendBuf.size > limit && s.sendBuf.size >= before && s.err == nil; {
		if !s.waitForClient(waitWrite, until) {
			return false
		}
	}
	return true
}

func (s *ServerStream) resetOnTimeout() { s.reset(Cancel, multiplex.ErrClientTimeout) }
