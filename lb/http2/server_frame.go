package http2

import "encoding/binary"

func (c *ServerConn) handleFrame(h *FrameHeader, p []byte) error {
	switch {
	case !c.sawSettings && (h.Type != FrameSettings || h.Has(FlagAck)):
		return connError(ProtocolError, "connection preface without SETTINGS")
	case c.block.stream != 0 && (h.Type != FrameContinuation || h.Stream != c.block.stream):
		return connError(ProtocolError, "header block interrupted by another frame")
	}
	switch h.Type {
	case FrameData:
		return c.handleData(h, p)
	case FrameHeaders:
		return c.handleHeaders(h, p)
	case FrameContinuation:
		return c.handleContinuation(h, p)
	case FramePriority:
		return c.handlePriority(h, p)
	case FrameRSTStream:
		return c.handleRSTStream(h, p)
	case FrameSettings:
		return c.handleSettings(h, p)
	case FramePushPromise:
		return connError(ProtocolError, "client sent PUSH_PROMISE")
	case FramePing:
		return c.handlePing(h, p)
	case FrameGoAway:
		return c.handleGoAway(h, p)
	case FrameWindowUpdate:
		return c.handleWindowUpdate(h, p)
	case FramePriorityUpdate:
		return c.handlePriorityUpdate(h, p)
	}
	return c.flood.count(uselessFrames, 1) // unknown types are ignored
}

// isIdleStream reports whether the stream has never been opened.
func (c *ServerConn) isIdleStream(id uint32) bool { return id > c.lastStreamID || id%2 == 0 }

func (c *ServerConn) handleData(h *FrameHeader, p []byte) error {
	if h.Stream == 0 {
		return connError(ProtocolError, "DATA frame without a stream")
	}
	data, err := parseDataFrame(h, p)
	if err != nil {
		return err
	}
	if c.isIdleStream(h.Stream) {
		return connError(ProtocolError, "DATA frame on an idle stream")
	}
	if len(data) == 0 && !h.Has(FlagEndStream) {
		if err := c.flood.count(emptyFrames, 1); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.recv.Receive(h.Length) {
		return connError(FlowControlError, "client sent more DATA than the connection's window allows")
	}
	s := c.findStream(h.Stream)
	if s == nil || s.recvEnd {
		c.returnFlowCredit(nil, h.Length)
		if s == nil && c.wasReset(h.Stream) || s != nil && s.bodyErr != nil {
			return nil
		}
		return streamError(h.Stream, StreamClosed, "client sent DATA on a closed stream")
	}
	return c.deliverData(s, h, data)
}

// deliverData passes a DATA frame to its stream. c.mu must be held.
func (c *ServerConn) deliverData(s *ServerStream, h *FrameHeader, data []byte) error {
	if !s.recv.Receive(h.Length) {
		c.returnFlowCredit(nil, h.Length)
		return streamError(s.id, FlowControlError, "client sent more DATA than the stream's window allows")
	}
	if padding := h.Length - len(data); padding > 0 {
		c.returnFlowCredit(s, padding)
	}
	if s.bodyRemaining >= 0 {
		s.bodyRemaining -= int64(len(data))
		if s.bodyRemaining < 0 || h.Has(FlagEndStream) && s.bodyRemaining > 0 {
			c.returnFlowCredit(nil, len(data))
			return c.markMalformed(s, msgContentLengthMismatch)
		}
	}
	switch s.received += int64(len(data)); {
	case !s.discard:
		s.in = append(s.in, data...)
	case s.Linger > 0:
		c.returnFlowCredit(s, len(data))
	default:
		c.returnFlowCredit(nil, len(data)) // the stream's window stays closed
	}
	if h.Has(FlagEndStream) {
		c.endRequest(s)
	}
	s.cond.Broadcast()
	return nil
}

const msgContentLengthMismatch = "client sent a body of another length than Content-Length tells"

// markMalformed fails the body of a request that is already being served, so that the handler's next read gets the
// error and rejects the request. If the response has started, it returns a stream error instead. c.mu must be held.
func (c *ServerConn) markMalformed(s *ServerStream, reason string) error {
	streamErr := streamError(s.id, ProtocolError, reason)
	if s.sent > 0 {
		return streamErr
	}
	c.dropInput(s)
	s.bodyErr = streamErr
	c.endRequest(s)
	return c.flood.count(serverResets, 1)
}

// endRequest records the end of the request. c.mu must be held.
func (c *ServerConn) endRequest(s *ServerStream) {
	s.recvEnd = true
	if s.sendEnd {
		c.removeStream(s)
	}
	s.cond.Broadcast()
}

// returnFlowCredit returns n consumed bytes to the receive windows of the connection and, if not nil, of s. c.mu must
// be held.
func (c *ServerConn) returnFlowCredit(s *ServerStream, n int) {
	if update := c.recv.Consume(n); update > 0 {
		c.output.commit(AppendWindowUpdate(c.output.buf(), 0, update))
	}
	if s == nil || s.recvEnd {
		return
	}
	if update := s.recv.Consume(n); update > 0 {
		c.output.commit(AppendWindowUpdate(c.output.buf(), s.id, update))
	}
}

func (c *ServerConn) handlePriority(h *FrameHeader, p []byte) error {
	if err := c.flood.count(priorityFrames, 1); err != nil {
		return err
	}
	switch {
	case h.Stream == 0:
		return connError(ProtocolError, "PRIORITY frame without a stream")
	case len(p) != 5:
		return streamError(h.Stream, FrameSizeError, "PRIORITY frame of invalid length")
	case binary.BigEndian.Uint32(p)&maxStreamID == h.Stream:
		return streamError(h.Stream, ProtocolError, "stream that depends on itself")
	}
	return nil // this priority scheme is deprecated (RFC 9113, 5.3.2)
}

func (c *ServerConn) handleRSTStream(h *FrameHeader, p []byte) error {
	switch {
	case h.Stream == 0:
		return connError(ProtocolError, "RST_STREAM frame without a stream")
	case len(p) != 4:
		return connError(FrameSizeError, "RST_STREAM frame of invalid length")
	case c.isIdleStream(h.Stream):
		return connError(ProtocolError, "RST_STREAM frame on an idle stream")
	}
	c.mu.Lock()
	s, early := c.findStream(h.Stream), false
	if s != nil {
		early = c.flood.now.Sub(s.openedAt) < rapidResetThreshold
		c.closeStream(s, ErrClientReset)
	}
	c.mu.Unlock()
	switch {
	case s == nil:
		return c.flood.count(uselessFrames, 1)
	case early:
		return c.flood.count(clientResets, 1)
	}
	return nil
}

func (c *ServerConn) handleSettings(h *FrameHeader, p []byte) error {
	switch {
	case h.Stream != 0:
		return connError(ProtocolError, "SETTINGS frame on a stream")
	case h.Has(FlagAck) && len(p) > 0:
		return connError(FrameSizeError, "SETTINGS acknowledgement with a payload")
	}
	if err := c.flood.count(settingsFrames, 1); err != nil {
		return err
	}
	if h.Has(FlagAck) {
		return nil
	}
	c.sawSettings = true
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.peer.InitialWindow
	if err := c.peer.Apply(p); err != nil {
		return err
	}
	c.encoder.SetLimit(c.peer.HeaderTableSize)
	if change := c.peer.InitialWindow - before; change != 0 {
		for _, s := range c.streams {
			if !s.send.Add(change) {
				return connError(FlowControlError, "SETTINGS_INITIAL_WINDOW_SIZE makes a window too large")
			}
		}
		defer c.scheduleStreams() // after the ACK, for clients that apply the new window only then
	}
	return c.output.commitControl(AppendSettingsAck(c.output.buf()))
}

func (c *ServerConn) handlePing(h *FrameHeader, p []byte) error {
	switch {
	case h.Stream != 0:
		return connError(ProtocolError, "PING frame on a stream")
	case len(p) != 8:
		return connError(FrameSizeError, "PING frame of invalid length")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.collectSentFrames()
	if err := c.flood.count(pingFrames, 1); err != nil {
		return err
	}
	if h.Has(FlagAck) {
		if c.drainState == drainAnnounced && [8]byte(p) == c.drainPing {
			c.finishDrainLocked()
		}
		return nil
	}
	return c.output.commitControl(AppendPing(c.output.buf(), [8]byte(p), true))
}

func (c *ServerConn) handleGoAway(h *FrameHeader, p []byte) error {
	switch {
	case h.Stream != 0:
		return connError(ProtocolError, "GOAWAY frame on a stream")
	case len(p) < 8:
		return connError(FrameSizeError, "GOAWAY frame of invalid length")
	}
	return c.flood.count(uselessFrames, 1) // the client closes the connection itself
}

func (c *ServerConn) handleWindowUpdate(h *FrameHeader, p []byte) error {
	n, err := parseWindowUpdate(h, p)
	if err != nil {
		return err
	}
	if h.Stream != 0 && c.isIdleStream(h.Stream) {
		return connError(ProtocolError, "WINDOW_UPDATE frame on an idle stream")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.checkWindowFlood(); err != nil {
		return err
	}
	if h.Stream == 0 {
		if !c.send.Add(n) {
			return connError(FlowControlError, "WINDOW_UPDATE makes the connection's window too large")
		}
		c.scheduleStreams()
		return nil
	}
	if s := c.findStream(h.Stream); s != nil {
		if !s.send.Add(n) {
			return streamError(h.Stream, FlowControlError, "WINDOW_UPDATE makes the window too large")
		}
		c.scheduleStreams()
	}
	return nil
}

// collectSentFrames moves the count of sent DATA frames to the flood guard. c.mu must be held.
func (c *ServerConn) collectSentFrames() {
	c.flood.dataFrames += c.output.dataFrames
	c.output.dataFrames = 0
}

// checkWindowFlood counts a WINDOW_UPDATE and any tiny DATA frames against the flood limits. c.mu must be held.
func (c *ServerConn) checkWindowFlood() error {
	c.collectSentFrames()
	tinyFrames := c.output.tinyFrames
	c.output.tinyFrames = 0
	if err := c.flood.count(smallWindows, tinyFrames); err != nil {
		return err
	}
	return c.flood.count(windowFrames, 1)
}

func (c *ServerConn) handlePriorityUpdate(h *FrameHeader, p []byte) error {
	if err := c.flood.count(priorityFrames, 1); err != nil {
		return err
	}
	switch {
	case h.Stream != 0:
		return connError(ProtocolError, "PRIORITY_UPDATE frame on a stream")
	case len(p) < 4:
		return connError(FrameSizeError, "PRIORITY_UPDATE frame of invalid length")
	}
	id := binary.BigEndian.Uint32(p) & maxStreamID
	if id == 0 {
		return connError(ProtocolError, "PRIORITY_UPDATE frame for no stream")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.findStream(id); s != nil { // ignored for future streams: the request carries its own Priority header
		s.priority = parsePriority(p[4:])
	}
	return nil
}
