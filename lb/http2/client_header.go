package http2

import (
	"unsafe"

	"github.com/weir-lb/weir/lb/request"
)

// responseHeaderParser collects and validates the fields of one response header block.
type responseHeaderParser struct {
	header        *request.Header // nil if the block is discarded
	isTrailer     bool
	status        int
	contentLength int64 // -1 if absent
	size          int   // header list size as defined in RFC 9113, 6.5.2
	limit         int   // maximum size
	errMsg        string
}

// begin prepares for a header block on s. If s is nil, the block is discarded.
func (f *responseHeaderParser) begin(s *ClientStream) {
	*f = responseHeaderParser{contentLength: -1}
	if s == nil || s.gotEnd {
		return
	}
	f.limit, f.isTrailer = s.headerLimit, s.gotHeader
	if f.header = &s.header; s.gotHeader {
		f.header = &s.trailers
	}
	f.header.Reset(f.header.Buf[:0])
}

// onField is the HPACK decoder's callback.
func (v *receiver) onField(name, value string) {
	f := &v.fields
	if f.errMsg != "" {
		return
	}
	if f.errMsg = f.addField(name, value); f.errMsg != "" {
		v.decoder.Ignore()
	}
}

// addField adds a field to the header, or returns an error message if it is invalid.
func (f *responseHeaderParser) addField(name, value string) (errMsg string) {
	if f.size += len(name) + len(value) + entryOverhead; f.size > f.limit {
		return "upstream sent too big header"
	}
	if len(name) > 0 && name[0] == ':' {
		return f.addPseudoHeader(name, value)
	}
	value = trimBlanks(value)
	switch {
	case classifyName(name)&nameInvalid != 0:
		return "upstream sent invalid header name"
	case !validValue(value):
		return "upstream sent invalid header value"
	case isConnectionSpecific(name):
		return "upstream sent a connection-specific header"
	case f.status == 0 && !f.isTrailer:
		return "upstream sent no :status header before the others"
	case name == "content-length" && !f.isTrailer:
		if errMsg := f.setContentLength(value); errMsg != "" {
			return errMsg
		}
	}
	f.header.Add(bytesOf(name), bytesOf(value))
	return ""
}

// addPseudoHeader parses :status, the only pseudo-header allowed in a response (RFC 9113, 8.3.2).
func (f *responseHeaderParser) addPseudoHeader(name, value string) (errMsg string) {
	switch {
	case f.isTrailer:
		return "upstream sent a pseudo-header in trailers"
	case name != ":status":
		return "upstream sent unknown pseudo-header"
	case f.status != 0:
		return "upstream sent duplicate :status header"
	}
	if len(value) == 3 {
		for i := range len(value) {
			c := value[i]
			if c < '0' || c > '9' {
				return "upstream sent invalid :status header"
			}
			f.status = f.status*10 + int(c-'0')
		}
	}
	if f.status < 100 || f.status == 101 {
		return "upstream sent invalid :status header"
	}
	return ""
}

func (f *responseHeaderParser) setContentLength(value string) (errMsg string) {
	n, ok := parseContentLength(value)
	if !ok || f.contentLength >= 0 {
		return "upstream sent invalid \"Content-Length\" header"
	}
	f.contentLength = n
	return ""
}

// bytesOf returns the bytes of s without copying. They must not be modified.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// handleHeaders handles a HEADERS frame, which starts response headers or trailers.
func (c *Client) handleHeaders(h *FrameHeader, p []byte) error {
	block, _, err := parseHeadersFrame(h, p)
	if err != nil {
		return err
	}
	s, err := c.streamForFrame(h)
	if err != nil {
		return err
	}
	if s != nil && s.wasReset {
		s = nil
	}
	v := &c.receiver
	v.blockStreamID, v.stream, v.endsStream = h.Stream, s, h.Has(FlagEndStream)
	v.fields.begin(s)
	v.decoder.Begin(v.fields.header != nil)
	return c.decodeFragment(h, block)
}

func (c *Client) handleContinuation(h *FrameHeader, p []byte) error {
	if c.receiver.blockStreamID == 0 {
		return connError(ProtocolError, "CONTINUATION frame without a header block")
	}
	return c.decodeFragment(h, p)
}

func (c *Client) decodeFragment(h *FrameHeader, p []byte) error {
	v := &c.receiver
	if err := v.decoder.Write(p, maxHeaderBlockSize); err != nil {
		return err
	}
	if !h.Has(FlagEndHeaders) {
		return nil
	}
	if err := v.decoder.End(); err != nil {
		return err
	}
	s := v.stream
	v.blockStreamID, v.stream = 0, nil
	if s == nil {
		return nil
	}
	v.uselessFrames = 0
	if s.gotEnd {
		return streamError(s.id, StreamClosed, "HEADERS behind the end of the reply")
	}
	c.markUpdated(s)
	if errMsg := c.finishHeaderBlock(s); errMsg != "" {
		c.out = AppendRSTStream(c.out, s.id, ProtocolError)
		s.wasReset = true
		s.fail(malformedFailure(errMsg))
	}
	return nil
}

// finishHeaderBlock applies a complete header block to s, or returns an error message if it is invalid.
func (c *Client) finishHeaderBlock(s *ClientStream) (errMsg string) {
	v := &c.receiver
	f := &v.fields
	switch {
	case f.errMsg != "":
		return f.errMsg
	case f.isTrailer && !v.endsStream:
		return "upstream sent trailers that do not end the reply"
	case f.isTrailer:
		return s.endResponse()
	case f.status == 0:
		return "upstream sent no :status header"
	case f.status < 200:
		return s.handleInterim(f.status, v.endsStream)
	}
	s.status, s.contentLength = f.status, f.contentLength
	if s.status == 204 || s.status == 304 {
		s.noBody = true
	}
	if v.endsStream {
		errMsg = s.endResponse()
	}
	s.gotHeader = errMsg == ""
	return errMsg
}

// handleInterim handles a 1xx response. Only 103 Early Hints is kept.
func (s *ClientStream) handleInterim(status int, ends bool) (errMsg string) {
	s.interims++
	switch {
	case ends:
		return "upstream ended the reply without a final status"
	case s.interims > maxInterimResponses:
		return "upstream sent too many informational replies"
	case status != 103:
		return ""
	}
	if !s.hasHints {
		s.hasHints = true
		s.hints.Reset(s.hints.Buf[:0])
	}
	for i := range s.header.Fields {
		f := &s.header.Fields[i]
		s.hints.Add(s.header.Name(f), s.header.Value(f))
	}
	return ""
}

// endResponse handles END_STREAM and checks the body against Content-Length.
func (s *ClientStream) endResponse() (errMsg string) {
	if s.contentLength >= 0 && s.bodyBytes != s.contentLength && !s.noBody {
		return "upstream sent less or more data than specified in \"Content-Length\" header"
	}
	s.gotEnd = true
	return ""
}

// receiveData buffers body data. frameLen is the flow-controlled length, including padding.
func (s *ClientStream) receiveData(data []byte, frameLen int, end bool) error {
	switch {
	case s.gotEnd:
		return streamError(s.id, StreamClosed, "DATA behind the end of the reply")
	case !s.gotHeader:
		return streamError(s.id, ProtocolError, "DATA before the head of the reply")
	case !s.recvWindow.Receive(frameLen):
		return streamError(s.id, FlowControlError, "more DATA than the window of the stream allows")
	case len(data) > 0 && s.noBody, s.contentLength >= 0 && s.bodyBytes+int64(len(data)) > s.contentLength:
		return streamError(s.id, ProtocolError, "more data than the reply may have")
	}
	if padding := frameLen - len(data); padding > 0 {
		s.returnFlowCredit(padding)
	}
	s.bodyBytes += int64(len(data))
	s.in = append(growBodyBuffer(s.in, len(data)), data...)
	if end {
		if errMsg := s.endResponse(); errMsg != "" {
			return streamError(s.id, ProtocolError, "less data than specified in \"Content-Length\" header")
		}
	}
	return nil
}
