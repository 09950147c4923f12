package http2

import (
	"bytes"
	"errors"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// ErrRequestAborted means that the peer does not want the rest of the request. The response, or the reason for its
// absence, can still be read.
var ErrRequestAborted = errors.New("the peer does not want the rest of the request")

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
		if p = p[n:]; len(p) == 0 {
			return nil
		}
		now := wire.Now()
		if n > 0 {
			deadline = deadlineAfter(now, s.writeTimeout)
		} else if deadline != 0 && now >= deadline {
			return wire.ErrTimeout
		}
		if s.blocked = !c.canSend(s); s.blocked {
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
	at := len(c.out)
	var reserved [FrameHeaderSize]byte
	c.out = c.encoder.Begin(append(c.out, reserved[:]...))
	for i := range h.Fields {
		if f := &h.Fields[i]; !h.IsSkipped(f) {
			c.scratch = appendLower(c.scratch[:0], h.Name(f))
			c.out = c.encoder.Append(c.out, c.scratch, h.Value(f))
		}
	}
	c.frameHeaderBlock(s, at, true)
	s.sentEnd = true
	c.flush()
	return nil
}

// canSend reports whether s can send DATA now.
func (c *Client) canSend(s *ClientStream) bool {
	return s.sendWindow.Size() > 0 && c.sendWindow.Size() > 0 && len(c.out) < clientOutputHighWater
}

// appendData queues as much of p as flow control and the output limit allow, and returns the number of bytes queued.
func (c *Client) appendData(s *ClientStream, p []byte, end bool) (consumed int) {
	for consumed < len(p) {
		n := min(len(p)-consumed, s.sendWindow.Size(), c.sendWindow.Size(), clientOutputHighWater-len(c.out), int(c.peer.MaxFrameSize), DefaultFrameSize)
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
		s.sentEnd = true
	}
	c.out = append(AppendFrameHeader(c.out, h), p...)
	s.sendWindow.Consume(len(p))
	c.sendWindow.Consume(len(p))
	c.receiver.uselessFrames = 0 // the peer may answer each frame with just a PING and a WINDOW_UPDATE for a long time
}

// appendRequest appends the HEADERS of a request.
func (c *Client) appendRequest(s *ClientStream, o *ClientRequest, end bool) {
	line, fields, _ := bytes.Cut(o.Header, []byte("\r\n"))
	method, target, _ := bytes.Cut(line, []byte(" "))
	if i := bytes.LastIndexByte(target, ' '); i >= 0 { // the version
		target = target[:i]
	}
	at := len(c.out)
	var reserved [FrameHeaderSize]byte
	dst := c.encoder.Begin(append(c.out, reserved[:]...))
	switch string(method) {
	case "GET":
		dst = c.encoder.AppendIndexed(dst, staticMethodGet)
	case "POST":
		dst = c.encoder.AppendIndexed(dst, staticMethodPost)
	default:
		dst = c.encoder.Append(dst, []byte(":method"), method)
	}
	if o.Secure {
		dst = c.encoder.AppendIndexed(dst, staticSchemeHTTPS)
	} else {
		dst = c.encoder.AppendIndexed(dst, staticSchemeHTTP)
	}
	dst = c.encoder.Append(dst, []byte(":path"), target)
	if host, ok := findHeader(fields, "host"); ok {
		dst = c.encoder.Append(dst, []byte(":authority"), host)
	}
	c.out = c.appendFields(dst, fields)
	c.frameHeaderBlock(s, at, end)
	s.sentEnd = end
}

// appendFields encodes HTTP/1 header lines, omitting connection-specific ones (RFC 9113, 8.2.2).
func (c *Client) appendFields(dst, lines []byte) []byte {
	for {
		name, value, rest, ok := cutHeaderLine(lines)
		if !ok {
			return dst
		}
		lines = rest
		c.scratch = appendLower(c.scratch[:0], name)
		switch string(c.scratch) {
		case "host", "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade", "http2-settings":
			continue
		case "te":
			if !request.EqualFold(value, []byte("trailers")) && !bytes.Contains(ascii.ToLower(value), []byte("trailers")) {
				continue
			}
			value = []byte("trailers")
		}
		dst = c.encoder.Append(dst, c.scratch, value)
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
		if len(n) == len(name) && request.EqualFold(n, []byte(name)) {
			return value, true
		}
		lines = rest
	}
}

// frameHeaderBlock fills in the frame header reserved at offset at, splitting an oversized block into CONTINUATION
// frames.
func (c *Client) frameHeaderBlock(s *ClientStream, at int, end bool) {
	flags := uint8(0)
	if end {
		flags = FlagEndStream
	}
	maxSize := int(c.peer.MaxFrameSize)
	size := len(c.out) - at - FrameHeaderSize
	if size <= maxSize {
		setFrameHeader(c.out[at:], FrameHeader{Length: size, Type: FrameHeaders, Flags: flags | FlagEndHeaders, Stream: s.id})
		return
	}
	block := bytes.Clone(c.out[at+FrameHeaderSize:])
	c.out = c.out[:at]
	h := FrameHeader{Type: FrameHeaders, Flags: flags, Stream: s.id}
	for len(block) > 0 {
		n := min(len(block), maxSize)
		if h.Length = n; n == len(block) {
			h.Flags |= FlagEndHeaders
		}
		c.out = append(AppendFrameHeader(c.out, h), block[:n]...)
		block = block[n:]
		h.Type, h.Flags = FrameContinuation, 0
	}
}
