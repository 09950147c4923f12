package http2

import (
	"strconv"

	"github.com/weir-lb/weir/lb/request"
)

// HeaderOptions holds the values for a response header that are not part of the response itself.
type HeaderOptions struct {
	Server []byte // omitted if empty
	Date   []byte // Date value
	// LastModified is the Last-Modified value. It is omitted if empty.
	LastModified []byte
	EndStream    bool // no body or trailers follow
}

// WriteHeader queues the response headers, to be sent with whatever follows. CR, LF and NUL in values become spaces.
func (s *ServerStream) WriteHeader(o *HeaderOptions) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if o.EndStream {
		s.discardRequestBody()
	}
	if err := s.waitForHeaderSpace(); err != nil {
		return err
	}
	w := c.beginBlock(s)
	w.writeResponse(&s.Request.Response, o)
	w.end(o.EndStream)
	return nil
}

// WriteTrailers ends the response with the fields of h that are not skipped.
func (s *ServerStream) WriteTrailers(h *request.Header) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := s.waitForHeaderSpace(); err != nil {
		return err
	}
	w := c.beginBlock(s)
	w.writeFields(h)
	w.end(true)
	return nil
}

// WriteInterim sends a 1xx response (RFC 9113, 8.1). h may be nil.
func (s *ServerStream) WriteInterim(status int, h *request.Header) error {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := s.waitForHeaderSpace(); err != nil {
		return err
	}
	w := c.beginBlock(s)
	w.dst = c.encoder.AppendStatus(w.dst, status)
	if h != nil {
		h.SkipID(request.HeaderContentLength)
		w.writeFields(h)
	}
	w.end(false)
	c.flush()
	return nil
}

// waitForHeaderSpace blocks while the connection has too much output queued to add a header block.
func (s *ServerStream) waitForHeaderSpace() error {
	c := s.c
	if c.output.size() < 2*outputHighWater {
		return s.err
	}
	for until := deadlineFromNow(s.SendTimeout); s.err == nil; {
		c.flushNow()
		if s.err != nil || c.output.size() < 2*outputHighWater {
			break
		}
		s.headerPending = true
		c.queue.push(s)
		timedOut := !s.wait(waitWrite, until)
		c.queue.remove(s)
		if s.headerPending = false; timedOut {
			s.resetOnTimeout()
		}
	}
	return s.err
}

// blockWriter writes one header block. The connection's mutex must be held while it is in use.
type blockWriter struct {
	s     *ServerStream
	dst   []byte
	start int // offset of the HEADERS frame in dst
}

func (c *ServerConn) beginBlock(s *ServerStream) blockWriter {
	dst := c.output.buf()
	at := len(dst)
	dst = AppendFrameHeader(dst, FrameHeader{})
	return blockWriter{s: s, dst: c.encoder.Begin(dst), start: at}
}

// end frames the block and commits it to the output.
func (w *blockWriter) end(endStream bool) {
	s, c := w.s, w.s.c
	h := FrameHeader{Length: len(w.dst) - w.start - FrameHeaderSize, Type: FrameHeaders, Flags: FlagEndHeaders, Stream: s.id}
	if endStream {
		h.Flags |= FlagEndStream
	}
	if h.Length > DefaultFrameSize {
		w.split(h)
	} else {
		setFrameHeader(w.dst[w.start:], h)
	}
	s.sent += int64(len(w.dst) - w.start)
	c.output.commit(w.dst)
	if endStream {
		s.endResponse()
	}
}

// split splits an oversized block into HEADERS and CONTINUATION frames.
func (w *blockWriter) split(h FrameHeader) {
	block := append([]byte(nil), w.dst[w.start+FrameHeaderSize:]...)
	w.dst = w.dst[:w.start]
	h.Flags &^= FlagEndHeaders
	for first := true; len(block) > 0; first = false {
		h.Length = min(len(block), DefaultFrameSize)
		if !first {
			h.Type, h.Flags = FrameContinuation, 0
		}
		if h.Length == len(block) {
			h.Flags |= FlagEndHeaders
		}
		w.dst = append(AppendFrameHeader(w.dst, h), block[:h.Length]...)
		block = block[h.Length:]
	}
}

// writeField appends one field, whose name must be in lower case.
func (w *blockWriter) writeField(name string, value []byte) {
	c := w.s.c
	w.dst = c.encoder.Append(w.dst, bytesOf(name), sanitizeValue(&c.valueBuf, value))
}

// writeResponse appends the response headers in nginx's order. Upstream headers that are not skipped replace weir's
// own.
func (w *blockWriter) writeResponse(p *request.Response, o *HeaderOptions) {
	c, h := w.s.c, p.Header
	skipConnectionHeaders(h)
	if h != nil && p.Status == 204 {
		h.SkipID(request.HeaderContentType) // as nginx does
	}
	w.dst = c.encoder.AppendStatus(w.dst, p.Status)
	if len(o.Server) > 0 && !h.HasUnskipped(request.HeaderServer) {
		w.writeField("server", o.Server)
	}
	if len(o.Date) > 0 && !h.HasUnskipped(request.HeaderDate) {
		w.writeField("date", o.Date)
	}
	if p.ContentType != nil && !h.HasUnskipped(request.HeaderContentType) {
		w.writeField("content-type", p.ContentType)
	}
	if p.Length >= 0 && p.Status >= 200 && p.Status != 204 {
		c.valueBuf = strconv.AppendInt(c.valueBuf[:0], p.Length, 10)
		w.writeField("content-length", c.valueBuf)
	}
	if len(o.LastModified) > 0 && !h.HasUnskipped(request.HeaderLastModified) {
		w.writeField("last-modified", o.LastModified)
	}
	if p.Location != nil && !h.HasUnskipped(request.HeaderLocation) {
		w.writeField("location", p.Location)
	}
	if p.VaryEncoding {
		w.writeField("vary", []byte("Accept-Encoding"))
	}
	if p.ETag != nil && !h.HasUnskipped(request.HeaderETag) {
		w.writeField("etag", p.ETag)
	}
	if p.AcceptRanges && !h.HasUnskipped(request.HeaderAcceptRanges) {
		w.writeField("accept-ranges", []byte("bytes"))
	}
	if h != nil {
		w.writeFields(h)
	}
	for i := range p.AddedHeaders {
		c.nameBuf = appendLower(c.nameBuf[:0], p.AddedHeaders[i].Name)
		w.dst = c.encoder.Append(w.dst, c.nameBuf, sanitizeValue(&c.valueBuf, p.AddedHeaders[i].Value))
	}
}

// skipConnectionHeaders marks the connection-specific headers (RFC 9113, 8.2.2) as skipped, and also Content-Length,
// which is generated separately.
func skipConnectionHeaders(h *request.Header) {
	if h != nil {
		h.SkipSet(connectionHeaders)
	}
}

var connectionHeaders = request.NewHeaderSet(
	request.HeaderConnection, request.HeaderKeepAlive, request.HeaderProxyConnection, request.HeaderTransferEncoding,
	request.HeaderUpgrade, request.HeaderContentLength,
)

// writeFields appends the fields of h that are not skipped.
func (w *blockWriter) writeFields(h *request.Header) {
	c := w.s.c
	for i := range h.Fields {
		f := &h.Fields[i]
		if h.IsSkipped(f) {
			continue
		}
		c.nameBuf = appendLower(c.nameBuf[:0], h.Name(f))
		w.dst = c.encoder.Append(w.dst, c.nameBuf, sanitizeValue(&c.valueBuf, h.Value(f)))
	}
}
