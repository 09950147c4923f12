package http2

import (
	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/request"
)

// WriteHeader queues the response headers, to be sent with whatever follows. CR, LF and NUL in values become spaces.
func (s *ServerStream) WriteHeader(o *multiplex.ResponseHeaderOptions) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if o.EndStream {
		s.discardRequestBody()
	}
	if err := s.waitForOutputQueueSpace(); err != nil {
		return err
	}
	w := c.beginBlock(s)
	w.dst = c.encoder.AppendStatus(w.dst, s.Request.Response.Status)
	c.responseFields.EmitResponse(&s.Request.Response, o, w.writeField)
	w.end(o.EndStream)
	return nil
}

// WriteTrailers ends the response with the fields of h as trailers, except those excluded from forwarding (see
// Header.IsForwardingSkipped).
func (s *ServerStream) WriteTrailers(h *request.Header) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := s.waitForOutputQueueSpace(); err != nil {
		return err
	}
	w := c.beginBlock(s)
	c.responseFields.EmitFields(h, w.writeField)
	w.end(true)
	return nil
}

// WriteInterim sends a 1xx response (RFC 9113, 8.1). h may be nil.
func (s *ServerStream) WriteInterim(status int, h *request.Header) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := s.waitForOutputQueueSpace(); err != nil {
		return err
	}
	w := c.beginBlock(s)
	w.dst = c.encoder.AppendStatus(w.dst, status)
	if h != nil {
		h.SkipForwarding(request.HeaderContentLength)
		c.responseFields.EmitFields(h, w.writeField)
	}
	w.end(false)
	c.flush()
	return nil
}

// waitForOutputQueueSpace blocks while the connection has too much output queued to add a header block.
func (s *ServerStream) waitForOutputQueueSpace() error {
	c := s.c
	if c.output.size() < 2*outputHighWater {
		return s.err
	}
	for until := deadlineFromNow(s.SendTimeout); s.err == nil; {
		c.flushNow()
		if s.err != nil || c.output.size() < 2*outputHighWater {
			break
		}
		s.waitingToSendHeader = true
		c.writeQueue.push(s)
		timedOut := !s.waitForClient(waitWrite, until)
		c.writeQueue.remove(s)
		s.waitingToSendHeader = false
		if timedOut {
			s.resetOnTimeout()
		}
	}
	return s.err
}

// headerBlockWriter writes one header block. The connection's mutex must be held while it is in use.
type headerBlockWriter struct {
	s           *ServerStream
	dst         []byte
	frameOffset int // offset of the HEADERS frame in dst
}

func (c *ServerConn) beginBlock(s *ServerStream) headerBlockWriter {
	dst := c.output.buf()
	at := len(dst)
	dst = AppendFrameHeader(dst, FrameHeader{})
	return headerBlockWriter{s: s, dst: c.encoder.Begin(dst), frameOffset: at}
}

// end frames the block and commits it to the output.
func (w *headerBlockWriter) end(endStream bool) {
	s := w.s
	c := w.s.c
	w.dst = wrapHeaderBlockInFrames(w.dst, w.frameOffset, s.id, endStream, DefaultFrameSize)
	s.bytesSent += int64(len(w.dst) - w.frameOffset)
	c.output.commit(w.dst)
	if endStream {
		s.endResponse()
	}
}

func (w *headerBlockWriter) writeField(name, value []byte) {
	w.dst = w.s.c.encoder.Append(w.dst, name, value)
}
