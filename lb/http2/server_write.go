package http2

import "time"

// writeQuantum is how many bytes a stream may queue before yielding to waiting streams: about one TLS record.
const writeQuantum = 16 << 10

// tinyFrameSize is the size below which a truncated DATA frame counts against the flood limits.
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
	if s.sendBuf.size > 0 { // possibly from a WriteOrBuffer that left END_STREAM to this call
		s.sendBuf.endStream = end && len(p) == 0
		c.queue.push(s)
		c.scheduleStreams()
	}
	if _, stalled := s.enqueueData(p, end, s.SendTimeout); stalled {
		s.resetOnTimeout()
	}
	return s.err
}

// slowClientThreshold is how long WriteOrBuffer waits for the client to make progress. A client that is merely busy
// accepts some data within this time.
const slowClientThreshold = 50 * time.Millisecond

// WriteOrBuffer is like Write, for callers that a slow client must not block. It always accepts all of p. slow reports
// that the client is not keeping up, so further data should be spooled elsewhere.
func (s *ServerStream) WriteOrBuffer(p []byte, end bool) (slow bool, err error) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if end && s.needsLinger() { // leave lingering to a later Write, which may block
		s.sendBuf.write(p)
		return false, s.err
	}
	if rest, stalled := s.enqueueData(p, end, slowClientThreshold); stalled {
		s.sendBuf.write(rest)
		s.sendBuf.endStream = end
		c.queue.push(s)
		return true, nil
	}
	return false, s.err
}

// Finish ends the body, and the stream too if end is set. It blocks until all written data has been sent or moved to
// the connection's output.
func (s *ServerStream) Finish(end bool) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if err := s.write(nil, end); err != nil {
		return err
	}
	for s.sendBuf.size > 0 && s.err == nil {
		s.c.flushNow() // frees output space
		if !s.waitForProgress(deadlineFromNow(s.SendTimeout), 0) {
			s.resetOnTimeout()
		}
	}
	return s.err
}

// Flush sends the connection's queued output without blocking.
func (s *ServerStream) Flush() error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flush()
	return s.err
}

// enqueueData appends DATA frames while it can, and then fills the stream's buffer. If that is full, it waits up to
// timeout for progress; on timeout it sets stalled and returns the unwritten data. c.mu must be held.
func (s *ServerStream) enqueueData(p []byte, end bool, timeout time.Duration) (rest []byte, stalled bool) {
	c := s.c
	for written := 0; len(p) > 0 && s.err == nil; {
		n := 0
		if s.sendBuf.size == 0 && (written < writeQuantum || c.queue.n == 0) {
			if n = s.nextFrameSize(len(p)); n == 0 {
				c.flushNow()
				n = s.nextFrameSize(len(p))
			}
		}
		switch space := max(s.BufferSize, writeQuantum) - s.sendBuf.size; {
		case s.err != nil:
		case n > 0:
			s.appendDataFrame(p[:n], end && n == len(p))
			p = p[n:]
			written += n
		case space > 0:
			n = min(space, len(p))
			s.sendBuf.write(p[:n])
			p = p[n:]
			c.queue.push(s)
			c.scheduleStreams()
		default:
			c.flushNow()
			if !s.waitForProgress(deadlineFromNow(timeout), max(s.BufferSize, writeQuantum)/2) {
				return p, true
			}
		}
	}
	if end && s.err == nil && !s.sendEnd {
		if s.sendBuf.size > 0 {
			s.sendBuf.endStream = true
		} else {
			s.appendDataFrame(nil, true)
		}
	}
	return nil, false
}

// sendBuffered moves about one writeQuantum from the stream's buffer to the output.
func (s *ServerStream) sendBuffered() {
	for written := 0; written < writeQuantum && s.sendBuf.size > 0; {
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
		s.c.queue.push(s)
	case s.sendEnd:
		s.sendBuf.endStream = false
	}
	if s.sendBuf.size <= s.lowWater {
		s.cond.Broadcast()
	}
}

// nextFrameSize returns how many of n bytes fit in the next DATA frame.
func (s *ServerStream) nextFrameSize(n int) int {
	c := s.c
	if c.output.full() {
		return 0
	}
	limit := min(n, DefaultFrameSize, s.send.Size(), c.send.Size())
	if s.ChunkSize > 0 {
		limit = min(limit, s.ChunkSize)
	}
	if limit < tinyFrameSize && limit < n && limit > 0 {
		c.output.tinyFrames++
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
	c.output.dataFrames++
	s.sent += int64(FrameHeaderSize + len(p))
	s.send.Consume(len(p))
	c.send.Consume(len(p))
	if end {
		s.endResponse()
	}
}

// ReleaseConnLimits releases the request's limit_conn slots if the response did not end, and so did not release them.
// It takes the lock because queued frames may still end the response.
func (s *ServerStream) ReleaseConnLimits() {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.Request.ReleaseConnSlots()
}

// endResponse marks the response as complete. The request counts for limit_conn until now: while flow control delays
// the response, but not once the client can receive it.
func (s *ServerStream) endResponse() {
	s.Request.ReleaseConnSlots()
	s.sendEnd = true
	if s.recvEnd {
		s.c.removeStream(s)
	}
}

// waitForProgress blocks until the stream's buffer has shrunk or the stream has ended, and returns false on timeout. It
// is woken when at most limit bytes remain buffered.
func (s *ServerStream) waitForProgress(until time.Time, limit int) bool {
	s.lowWater = limit
	defer func() { s.lowWater = 0 }()
	for before := s.sendBuf.size; s.sendBuf.size > limit && s.sendBuf.size >= before && s.err == nil; {
		if !s.wait(waitWrite, until) {
			return false
		}
	}
	return true
}

// resetOnTimeout resets a stream after a send timeout.
func (s *ServerStream) resetOnTimeout() {
	s.c.resetStream(s.id, Cancel)
	s.c.closeStream(s, ErrClientTimeout)
	s.c.flush()
}
