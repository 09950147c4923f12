package http2

import (
	"encoding/binary"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

const (
	// minHeaderLimit is the lower bound of the response header limit. HTTP/2 does not need the header in one contiguous
	// buffer.
	minHeaderLimit = 64 << 10
	// maxHeaderBlockSize limits one compressed header block.
	maxHeaderBlockSize = 1 << 20
	// maxUselessFrames limits consecutive frames that make no progress while nothing is being sent.
	maxUselessFrames = 1000
)

// receiver is the read-side state of a Client.
type receiver struct {
	frames        FrameReader
	decoder       *Decoder
	sawSettings   bool
	uselessFrames int // consecutive frames that made no progress

	// The header block being read; see client_header.go.
	blockStreamID uint32        // 0 if no block is open
	stream        *ClientStream // nil if the block is discarded
	endsStream    bool
	fields        responseHeaderParser
	toWake        []*ClientStream // woken after all received data is processed
}

func (v *receiver) init(c *Client) {
	v.decoder = NewDecoder(clientTableSize, v.onField)
}

// Receive processes bytes from the peer. Errors are fatal for the connection: the peer has been notified, and the
// caller must close the connection and call CloseWithError.
func (c *Client) Receive(p []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := wire.Now()
	if now-c.lastReadAt > int64(time.Second) {
		c.receiver.uselessFrames = 0
	}
	c.lastReadAt = now
	for len(p) > 0 {
		h, payload, rest, ok, err := c.receiver.frames.Next(p)
		if err == nil && ok {
			err = c.handleFrame(&h, payload)
		}
		if stream, is := err.(*StreamError); is {
			c.handleStreamError(stream)
			err = nil
		}
		if err != nil {
			c.sendGoAway(err)
			return err
		}
		p = rest
	}
	c.wakeUpdated()
	if len(c.out) > maxClientOutput {
		return errPeerNotReading
	}
	c.flushAsync()
	c.closeIfDone()
	return nil
}

// wakeUpdated wakes the streams that received something.
func (c *Client) wakeUpdated() {
	for i, s := range c.receiver.toWake {
		s.wakeQueued = false
		s.readWaiter.wake()
		c.receiver.toWake[i] = nil
	}
	c.receiver.toWake = c.receiver.toWake[:0]
}

// markUpdated records that s received something and queues it for wakeUpdated.
func (c *Client) markUpdated(s *ClientStream) {
	s.updated = true
	if !s.wakeQueued {
		s.wakeQueued = true
		c.receiver.toWake = append(c.receiver.toWake, s)
	}
}

// sendGoAway sends GOAWAY for a connection error if it can do so without blocking.
func (c *Client) sendGoAway(err error) {
	connErr, ok := err.(*ConnError)
	if !ok || c.writing {
		return
	}
	c.closing = true
	_, _ = c.transport.TryWrite(AppendGoAway(nil, 0, connErr.Code)) // the connection closes anyway
}

// handleStreamError resets and fails a stream on which the peer violated the protocol.
func (c *Client) handleStreamError(e *StreamError) {
	c.out = AppendRSTStream(c.out, e.Stream, e.Code)
	if s := c.findStream(e.Stream); s != nil {
		s.wasReset = true
		s.fail(malformedFailure("upstream sent invalid HTTP/2: " + e.Error()))
		c.markUpdated(s)
	}
}

func (c *Client) handleFrame(h *FrameHeader, p []byte) error {
	v := &c.receiver
	if v.blockStreamID != 0 && (h.Type != FrameContinuation || h.Stream != v.blockStreamID) {
		return connError(ProtocolError, "header block interrupted by another frame")
	}
	if !v.sawSettings {
		if h.Type != FrameSettings || h.Has(FlagAck) {
			return connError(ProtocolError, "first frame is not SETTINGS")
		}
		v.sawSettings = true
	}
	if v.uselessFrames++; v.uselessFrames > maxUselessFrames {
		return connError(EnhanceYourCalm, "too many frames without use")
	}
	switch h.Type {
	case FrameData:
		return c.handleData(h, p)
	case FrameHeaders:
		return c.handleHeaders(h, p)
	case FrameContinuation:
		return c.handleContinuation(h, p)
	case FrameRSTStream:
		return c.handleRSTStream(h, p)
	case FrameWindowUpdate:
		return c.handleWindowUpdate(h, p)
	case FrameSettings, FramePing, FrameGoAway:
		return c.handleConnFrame(h, p)
	case FramePushPromise:
		return connError(ProtocolError, "PUSH_PROMISE frame though push is off")
	case FramePriority:
		if len(p) != 5 {
			return streamError(h.Stream, FrameSizeError, "PRIORITY frame of invalid length")
		}
	}
	return nil
}

// handleConnFrame handles SETTINGS, PING and GOAWAY.
func (c *Client) handleConnFrame(h *FrameHeader, p []byte) error {
	if h.Stream != 0 {
		return connError(ProtocolError, "frame of the connection on a stream")
	}
	switch h.Type {
	case FrameSettings:
		return c.handleSettings(h, p)
	case FramePing:
		return c.handlePing(h, p)
	}
	return c.handleGoAway(p)
}

// streamForFrame returns the frame's stream, or nil if it is closed.
func (c *Client) streamForFrame(h *FrameHeader) (*ClientStream, error) {
	if h.Stream == 0 || h.Stream&1 == 0 || h.Stream >= c.nextID {
		return nil, connError(ProtocolError, "frame on a stream that was never opened")
	}
	return c.findStream(h.Stream), nil
}

func (c *Client) handleSettings(h *FrameHeader, p []byte) error {
	if h.Has(FlagAck) {
		if len(p) > 0 {
			return connError(FrameSizeError, "SETTINGS acknowledgement with a payload")
		}
		return nil
	}
	before := c.peer.InitialWindow
	if err := c.peer.Apply(p); err != nil {
		return err
	}
	c.encoder.SetLimit(c.peer.HeaderTableSize)
	if delta := c.peer.InitialWindow - before; delta != 0 {
		for s := c.streams; s != nil; s = s.next {
			if !s.sendWindow.Add(delta) {
				return connError(FlowControlError, "window too large")
			}
		}
		c.wakeBlocked()
	}
	c.out = AppendSettingsAck(c.out)
	return nil
}

func (c *Client) handlePing(h *FrameHeader, p []byte) error {
	if len(p) != 8 {
		return connError(FrameSizeError, "PING frame of invalid length")
	}
	if !h.Has(FlagAck) {
		c.out = AppendPing(c.out, [8]byte(p), true)
	}
	return nil
}

// handleGoAway prevents new streams and fails those that the peer will not process. They can be retried elsewhere (RFC
// 9113, 6.8).
func (c *Client) handleGoAway(p []byte) error {
	if len(p) < 8 {
		return connError(FrameSizeError, "GOAWAY frame of invalid length")
	}
	last := binary.BigEndian.Uint32(p) & maxStreamID
	code := ErrorCode(binary.BigEndian.Uint32(p[4:]))
	for s := c.streams; s != nil; s = s.next {
		if s.id > last {
			s.wasReset = true
			s.fail(unprocessedFailure("upstream closes the connection with " + code.String()))
			c.markUpdated(s)
		}
	}
	c.closing = true
	return nil
}

func (c *Client) handleRSTStream(h *FrameHeader, p []byte) error {
	if len(p) != 4 {
		return connError(FrameSizeError, "RST_STREAM frame of invalid length")
	}
	s, err := c.streamForFrame(h)
	if s == nil || err != nil {
		return err
	}
	s.wasReset = true
	s.blocked = false
	s.writeWaiter.wake()
	if s.gotEnd { // the response is complete; the peer only declines the rest of the request
		return nil
	}
	s.fail(resetFailure(ErrorCode(binary.BigEndian.Uint32(p))))
	c.markUpdated(s)
	return nil
}

func (c *Client) handleWindowUpdate(h *FrameHeader, p []byte) error {
	n, err := parseWindowUpdate(h, p)
	if err != nil {
		return err
	}
	if h.Stream == 0 {
		if !c.sendWindow.Add(n) {
			return connError(FlowControlError, "window too large")
		}
		c.wakeBlocked()
		return nil
	}
	s, err := c.streamForFrame(h)
	if s == nil || err != nil {
		return err
	}
	if !s.sendWindow.Add(n) {
		return streamError(h.Stream, FlowControlError, "window too large")
	}
	if s.blocked {
		s.blocked = false
		s.writeWaiter.wake()
	}
	return nil
}

func (c *Client) handleData(h *FrameHeader, p []byte) error {
	data, err := parseDataFrame(h, p)
	if err != nil {
		return err
	}
	s, err := c.streamForFrame(h)
	if err != nil {
		return err
	}
	if !c.recvWindow.Receive(len(p)) {
		return connError(FlowControlError, "more DATA than the window of the connection allows")
	}
	if n := c.recvWindow.Consume(len(p)); n > 0 {
		c.out = AppendWindowUpdate(c.out, 0, n)
	}
	if len(data) > 0 || h.Has(FlagEndStream) {
		c.receiver.uselessFrames = 0
	}
	if s == nil || s.wasReset {
		return nil
	}
	if err := s.receiveData(data, len(p), h.Has(FlagEndStream)); err != nil {
		return err
	}
	c.markUpdated(s)
	return nil
}
