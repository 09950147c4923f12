package http2

import (
	"cmp"

	"github.com/weir-lb/weir/lb/multiplex"
)

// headerBlock is the header block being received: request headers, trailers, or a discarded block that must be decoded
// to keep the HPACK state in sync.
type headerBlock struct {
	unfinishedBlockStreamID uint32 // stream whose header block awaits more fragments; 0 if none
	streamID                uint32 // stream ID; stays set after the block ends
	stream                  *ServerStream
	isTrailer               bool
	endStream               bool
	fields                  multiplex.RequestBuilder
}

// beginHeaderBlock starts a new block for s, invalidating the previous one. If s is nil, the block is discarded.
func (c *ServerConn) beginHeaderBlock(h *FrameHeader, s *ServerStream, trailers bool) {
	b := &c.headerBlock
	b.unfinishedBlockStreamID = h.Stream
	b.streamID = h.Stream
	b.stream = s
	b.isTrailer = trailers
	b.endStream = h.Has(FlagEndStream)
	switch {
	case s == nil:
	case trailers:
		b.fields.BeginTrailers(&c.limits.HeaderLimits)
	default:
		b.fields.BeginRequest(&s.Stream, &c.limits.HeaderLimits, c.handler)
	}
}

// handleHeaders handles a HEADERS frame, which starts a request or its trailers.
func (c *ServerConn) handleHeaders(h *FrameHeader, p []byte) error {
	if h.Stream == 0 {
		return connError(ProtocolError, "HEADERS frame with stream ID 0")
	}
	if h.Stream%2 == 0 {
		return connError(ProtocolError, "HEADERS frame with an even stream ID")
	}
	fragment, parent, err := parseHeadersFrame(h, p)
	if err != nil {
		return err
	}
	if len(p) == 0 {
		if err := c.floodGuard.countAndCheckLimit(floodEmptyFrames, 1); err != nil {
			return err
		}
	}
	var streamErr error // a stream error is reported only after the header block is decoded, to keep the HPACK state in sync
	if h.Stream > c.lastStreamID {
		var s *ServerStream
		s, streamErr = c.openStream(h.Stream)
		c.beginHeaderBlock(h, s, false)
	} else {
		streamErr, err = c.beginTrailers(h)
		if err != nil {
			return err
		}
	}
	if streamErr == nil && parent == h.Stream && h.Has(FlagPriority) {
		streamErr = streamError(h.Stream, ProtocolError, "stream depends on itself")
	}
	if streamErr != nil {
		if s := c.headerBlock.stream; s != nil && !c.headerBlock.isTrailer {
			c.handler.Release(s)
		}
		c.headerBlock.stream = nil
	}
	c.decoder.Begin(c.headerBlock.stream != nil)
	if err := c.decodeFragment(h, fragment); err != nil {
		return err
	}
	return streamErr
}

// admitStream reports whether a new stream comes after the final GOAWAY, and whether it exceeds the limit.
func (c *ServerConn) admitStream(id uint32) (draining, full bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.drainState == drainAwaitingFirstRequest && c.err == nil {
		c.sendFirstGoAwayAndPing()
	}
	draining = c.drainState == drainFinalGoAwaySent
	if draining {
		c.recordReset(id) // ignore further frames on this stream
	}
	full = len(c.streams) >= c.limits.MaxStreams || c.numWorkerTasks >= 2*c.limits.MaxStreams
	return draining, full
}

// openStream opens a request stream, or returns an error to refuse it. After the final GOAWAY it returns nil, nil and
// the stream is ignored.
func (c *ServerConn) openStream(id uint32) (*ServerStream, error) {
	c.lastStreamID = id
	draining, full := c.admitStream(id)
	switch {
	case draining:
		return nil, nil
	case full:
		return nil, streamError(id, RefusedStream, "concurrent streams exceeded")
	}
	s := c.handler.NewStream()
	if s == nil {
		return nil, streamError(id, RefusedStream, "server cannot accept a new request")
	}
	s.init(c, id)
	return s, nil
}

// beginTrailers starts a header block on an existing stream. streamErr resets the stream; err ends the connection.
func (c *ServerConn) beginTrailers(h *FrameHeader) (streamErr, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.findStream(h.Stream)
	c.beginHeaderBlock(h, nil, true)
	switch {
	case s == nil && c.wasReset(h.Stream):
		return nil, nil
	case s == nil:
		return nil, connError(StreamClosed, "HEADERS frame on a closed stream")
	case s.recvClosed:
		return streamError(h.Stream, StreamClosed, "HEADERS frame on a half-closed stream"), nil
	case !h.Has(FlagEndStream):
		return streamError(h.Stream, ProtocolError, "trailers without END_STREAM"), nil
	}
	c.beginHeaderBlock(h, s, true)
	return nil, nil
}

func (c *ServerConn) handleContinuation(h *FrameHeader, p []byte) error {
	if c.headerBlock.unfinishedBlockStreamID == 0 {
		return connError(ProtocolError, "CONTINUATION frame without a header block")
	}
	if len(p) == 0 {
		if err := c.floodGuard.countAndCheckLimit(floodEmptyFrames, 1); err != nil {
			return err
		}
	}
	return c.decodeFragment(h, p)
}

// decodeFragment decodes one header block fragment and finishes the block at END_HEADERS.
func (c *ServerConn) decodeFragment(h *FrameHeader, fragment []byte) error {
	if err := c.decoder.Write(fragment, 2*c.limits.MaxHeaderSize+DefaultFrameSize); err != nil {
		return err
	}
	if !h.Has(FlagEndHeaders) {
		return nil
	}
	if err := c.decoder.End(); err != nil {
		return err
	}
	b := &c.headerBlock
	b.unfinishedBlockStreamID = 0
	if b.stream == nil {
		return nil
	}
	end := c.finishHeaders
	if b.isTrailer {
		end = c.finishTrailers
	}
	if err := end(); err != nil {
		return err
	}
	b.stream = nil // an idle connection must not retain the stream or the handler's memory
	return nil
}

// finishHeaders dispatches a request whose headers are complete.
func (c *ServerConn) finishHeaders() error {
	b := &c.headerBlock
	s := b.stream
	contentLength := b.fields.FinishRequest(c.decoder.Size(), b.endStream)
	if s.MalformedReason == "" {
		c.floodGuard.requestsInPeriod++
	} else if err := c.floodGuard.countAndCheckLimit(floodServerResets, 1); err != nil {
		return err
	}
	c.mu.Lock()
	s.recvClosed = b.endStream
	s.bodyRemaining = contentLength
	c.streamIDs = append(c.streamIDs, s.id)
	c.streams = append(c.streams, s)
	c.workerTaskStarted()
	c.mu.Unlock()
	c.workers.Go(c.workerGroup, (*streamTask)(s))
	return nil
}

// finishTrailers attaches complete trailers to the request.
func (c *ServerConn) finishTrailers() error {
	b := &c.headerBlock
	reason := b.fields.TrailerError()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.findStream(b.streamID) != b.stream {
		return nil // drop the trailers: the stream has ended, and its object may now serve another request
	}
	if b.stream.bodyRemaining > 0 {
		reason = cmp.Or(reason, multiplex.MsgContentLengthMismatch)
	}
	if reason != "" {
		return c.markMalformed(b.stream, reason)
	}
	b.fields.CopyTrailers(&b.stream.Request.Body.Trailers)
	c.endRequest(b.stream)
	return nil
}
