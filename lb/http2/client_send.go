package http2

import (
	"bytes"
	"errors"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// ErrRequestAborted means that the peer does not want the rest of the request. The response, or the reason for its
// absence, can still be read.
var ErrRequestAborted = errors.New("upstream closed the stream before the request body was sent")

// Write sends part of the request body; end marks the last part. It blocks until flow control has admitted all of p.
// The error is ErrRequestAborted or wire.ErrTimeout.
func (s *ClientStream) Write(p []byte, end bool) error {
	c := s.c
	deadline := deadlineAfter(wire.Now(), s.writeTimeout)
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		if s.wasReset || s.failure != nil || c.writeErr != nil || c.closeErr != nil {
			return ErrRequestAborted
		}
		n := c.appendData(s, p, end)
		c.flush()
		p = p[n:]
		if len(p) == 0 {
			return nil
		}
		now := wire.Now()
		if n > 0 {
			deadline = deadlineAfter(now, s.writeTimeout)
		} else if deadline != 0 && now >= deadline {
			return wire.ErrTimeout
		}
		s.sendBlocked = !c.canSend(s)
		if s.sendBlocked {
			c.mu.Unlock()
			s.writeWaiter.sleep(now, deadline)
			c.mu.Lock()
		}
	}
}

// WriteTrailers ends the request with trailers.
func (s *ClientStream) WriteTrailers(h *request.Header) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.wasReset || c.writeErr != nil || c.closeErr != nil {
		return ErrRequestAborted
	}
	at := len(c.outBuf)
	var reserved [FrameHeaderSize]byte
	c.outBuf = c.encoder.Begin(append(c.outBuf, reserved[:]...))
	for i := range h.Fields {
		if f := &h.Fields[i]; !h.IsForwardingSkipped(f) {
			c.nameBuf = multiplex.AppendLower(c.nameBuf[:0], h.Name(f))
			c.outBuf = c.encoder.Append(c.outBuf, c.nameBuf, h.Value(f))
		}
	}
	c.outBuf = wrapHeaderBlockInFrames(c.outBuf, at, s.id, true, int(c.peerSettings.MaxFrameSize))
	s.sentEndStream = true
	c.flush()
	return nil
}

func (c *Client) canSend(s *ClientStream) bool {
	return s.sendWindow.Size() > 0 && c.sendWindow.Size() > 0 && len(c.outBuf) < clientOutputHighWater
}

// appendData queues as much of p as flow control and the output limit allow, and returns the number of bytes queued.
func (c *Client) appendData(s *ClientStream, p []byte, end bool) (consumed int) {
	for consumed < len(p) {
		n := min(len(p)-consumed, s.sendWindow.Size(), c.sendWindow.Size(),
			clientOutputHighWater-len(c.outBuf), int(c.peerSettings.MaxFrameSize), DefaultFrameSize)
		if n <= 0 {
			return consumed
		}
		c.appendDataFrame(s, p[consumed:consumed+n], end && consumed+n == len(p))
		consumed += n
	}
	if len(p) == 0 && end {
		c.appendDataFrame(s, nil, true)
	}
	return consumed
}

// appendDataFrame queues one DATA frame, which must fit the windows.
func (c *Client) appendDataFrame(s *ClientStream, p []byte, end bool) {
	h := FrameHeader{Length: len(p), Type: FrameData, Stream: s.id}
	if end {
		h.Flags = FlagEndStream
		s.sentEndStream = true
	}
	c.outBuf = append(AppendFrameHeader(c.outBuf, h), p...)
	s.sendWindow.Consume(len(p))
	c.sendWindow.Consume(len(p))
	c.readState.uselessFrames = 0 // during a long upload the peer may legitimately send only PING and WINDOW_UPDATE
}

func (c *Client) appendRequest(s *ClientStream, o *ClientRequest, end bool) {
	line, fields, _ := bytes.Cut(o.Header, []byte("\r\n"))
	method, target, _ := bytes.Cut(line, []byte(" "))
	if i := bytes.LastIndexByte(target, ' '); i >= 0 { // strip the HTTP version
		target = target[:i]
	}
	at := len(c.outBuf)
	var reserved [FrameHeaderSize]byte
	dst := c.encoder.Begin(append(c.outBuf, reserved[:]...))
	switch string(method) {
	case "GET":
		dst = c.encoder.AppendIndexed(dst, staticMethodGet)
	case "POST":
		dst = c.encoder.AppendIndexed(dst, staticMethodPost)
	default:
		dst = c.encoder.Append(dst, []byte(":method"), method)
	}
	if o.IsHTTPS {
		dst = c.encoder.AppendIndexed(dst, staticSchemeHTTPS)
	} else {
		dst = c.encoder.AppendIndexed(dst, staticSchemeHTTP)
	}
	dst = c.encoder.Append(dst, []byte(":path"), target)
	if host, ok := findHeader(fields, "host"); ok {
		dst = c.encoder.Append(dst, []byte(":authority"), host)
	}
	c.outBuf = wrapHeaderBlockInFrames(c.appendFields(dst, fields), at, s.id, end, int(c.peerSettings.MaxFrameSize))
	s.sentEndStream = end
}

// appendFields encodes HTTP/1 header lines, omitting connection-specific ones (RFC 9113, 8.2.2).
func (c *Client) appendFields(dst, lines []byte) []byte {
	for {
		name, value, rest, ok := cutHeaderLine(lines)
		if !ok {
			return dst
		}
		lines = rest
		c.nameBuf = multiplex.AppendLower(c.nameBuf[:0], name)
		switch string(c.nameBuf) {
		case "host", "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade", "http2-settings":
			continue
		case "te":
			if !request.EqualFold(value, "trailers") && !bytes.Contains(ascii.ToLower(value), []byte("trailers")) {
				continue
			}
			value = []byte("trailers")
		}
		dst = c.encoder.Append(dst, c.nameBuf, value)
	}
}

// cutHeaderLine splits the first field off CRLF-terminated lines. ok is false at the empty line.
func cutHeaderLine(lines []byte) (name, value, rest []byte, ok bool) {
	end := bytes.IndexByte(lines, '\n')
	if end <= 1 {
		return nil, nil, nil, false
	}
	line := lines[:end-1]
	colon := bytes.IndexByte(line, ':')
	if colon <= 0 {
		return nil, nil, nil, false
	}
	return line[:colon], bytes.Trim(line[colon+1:], " \t"), lines[end+1:], true
}

// findHeader returns the value of the first header with the given lower-case name.
func findHeader(lines []byte, name string) ([]byte, bool) {
	for {
		n, value, rest, ok := cutHeaderLine(lines)
		if !ok {
			return nil, false
		}
		if ascii.EqualFold(n, name) {
			return value, true
		}
		lines = rest
	}
}
