package http2

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"

	"github.com/weir-lb/weir/lb/request"
)

// headerBlock is the header block being received: request headers, trailers, or a discarded block that must be decoded
// to keep the HPACK state in sync.
type headerBlock struct {
	stream       uint32 // 0 if no block is open
	id           uint32 // stream ID; stays set after the block ends
	s            *ServerStream
	trailers     bool
	endStream    bool
	fields       int
	size         int // total size in HTTP/1 format
	largestField int
	limits       *Limits
	errMsg       string // why the block is malformed, or ""
	tooLarge     bool   // a header limit was exceeded
	header       *request.Header
	trailerBuf   *request.Header // separate, because the request may finish before its trailers do

	// Pseudo-headers and other state that is evaluated at the end of the block.
	method, scheme, path, authority, protocol string
	seen                                      uint8
	sawRegular                                bool // a regular (non-pseudo) header was seen
	cookies                                   []byte
	contentLength                             int64 // -1 if absent
}

// Bits of headerBlock.seen.
const (
	sawMethod = 1 << iota
	sawScheme
	sawPath
	sawAuthority
	sawProtocol
)

// begin starts a new block, invalidating the previous one.
func (b *headerBlock) begin(h *FrameHeader, s *ServerStream, trailers bool) {
	own := b.trailerBuf
	*b = headerBlock{
		stream: h.Stream, id: h.Stream, s: s, trailers: trailers, endStream: h.Has(FlagEndStream), cookies: b.cookies[:0], contentLength: -1, trailerBuf: own,
	}
	switch {
	case s == nil:
		return
	case trailers:
		if b.trailerBuf == nil {
			b.trailerBuf = &request.Header{}
		}
		b.header = b.trailerBuf
		b.header.Reset(b.header.Buf[:0])
	default:
		b.header = &s.Request.Header
		b.header.Reset(s.buf[:0])
	}
}

// handleHeaders handles a HEADERS frame, which starts a request or its trailers.
func (c *ServerConn) handleHeaders(h *FrameHeader, p []byte) error {
	if h.Stream == 0 {
		return connError(ProtocolError, "HEADERS frame without a stream")
	}
	if h.Stream%2 == 0 {
		return connError(ProtocolError, "HEADERS frame on a stream of the server's")
	}
	fragment, parent, err := parseHeadersFrame(h, p)
	if err != nil {
		return err
	}
	if len(p) == 0 {
		if err := c.flood.count(emptyFrames, 1); err != nil {
			return err
		}
	}
	var streamErr error // the block is decoded even after a stream error
	if h.Stream > c.lastStreamID {
		var s *ServerStream
		s, streamErr = c.openStream(h.Stream)
		c.block.begin(h, s, false)
	} else if streamErr, err = c.beginTrailers(h); err != nil {
		return err
	}
	if streamErr == nil && parent == h.Stream && h.Has(FlagPriority) {
		streamErr = streamError(h.Stream, ProtocolError, "stream that depends on itself")
	}
	if streamErr != nil {
		if s := c.block.s; s != nil && !c.block.trailers {
			c.handler.Release(s)
		}
		c.block.s = nil
	}
	c.decoder.Begin(c.block.s != nil)
	if err := c.decodeFragment(h, fragment); err != nil {
		return err
	}
	return streamErr
}

// openStream opens a request stream, or returns an error to refuse it. After the final GOAWAY it returns nil, nil and
// the stream is ignored.
func (c *ServerConn) openStream(id uint32) (*ServerStream, error) {
	c.lastStreamID = id
	c.mu.Lock()
	if c.drainState == drainPending && c.err == nil {
		c.announceDrain()
	}
	draining := c.drainState == drainFinal
	if draining {
		c.recordReset(id) // ignore further frames on it
	}
	full := len(c.streams) >= c.limits.MaxStreams || c.running >= 2*c.limits.MaxStreams
	c.mu.Unlock()
	switch {
	case draining:
		return nil, nil
	case full:
		return nil, streamError(id, RefusedStream, "concurrent streams exceeded")
	}
	s := c.handler.NewStream()
	if s == nil {
		return nil, streamError(id, RefusedStream, "no place for a request")
	}
	s.init(c, id)
	return s, nil
}

// beginTrailers starts a header block on an existing stream. streamErr resets the stream; err ends the connection.
func (c *ServerConn) beginTrailers(h *FrameHeader) (streamErr, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.findStream(h.Stream)
	c.block.begin(h, nil, true)
	switch {
	case s == nil && c.wasReset(h.Stream):
		return nil, nil
	case s == nil:
		return nil, connError(StreamClosed, "HEADERS frame on a closed stream")
	case s.recvEnd:
		return streamError(h.Stream, StreamClosed, "HEADERS frame on a half-closed stream"), nil
	case !h.Has(FlagEndStream):
		return streamError(h.Stream, ProtocolError, "trailers that do not end the stream"), nil
	}
	c.block.begin(h, s, true)
	return nil, nil
}

func (c *ServerConn) handleContinuation(h *FrameHeader, p []byte) error {
	if c.block.stream == 0 {
		return connError(ProtocolError, "CONTINUATION frame without a header block")
	}
	if len(p) == 0 {
		if err := c.flood.count(emptyFrames, 1); err != nil {
			return err
		}
	}
	return c.decodeFragment(h, p)
}

// decodeFragment decodes one header block fragment and finishes the block at END_HEADERS.
func (c *ServerConn) decodeFragment(h *FrameHeader, fragment []byte) error {
	if err := c.decoder.Write(fragment, 2*c.limits.HeaderSize+DefaultFrameSize); err != nil {
		return err
	}
	if !h.Has(FlagEndHeaders) {
		return nil
	}
	if err := c.decoder.End(); err != nil {
		return err
	}
	b := &c.block
	b.stream = 0
	if b.s == nil {
		return nil
	}
	end := c.finishHeaders
	if b.trailers {
		end = c.finishTrailers
	}
	if err := end(); err != nil {
		return err
	}
	b.s, b.header = nil, nil // an idle connection must not retain the stream or the handler's memory
	return nil
}

// onField is the HPACK decoder's callback.
func (c *ServerConn) onField(name, value string) {
	b, l := &c.block, &c.limits
	if b.limits != nil {
		l = b.limits
	}
	if b.errMsg != "" || b.tooLarge {
		return
	}
	if b.countsAsHeader(name) {
		b.fields++
	}
	b.size += len(name) + len(value) + 4
	b.largestField = max(b.largestField, len(name)+len(value)+4)
	if b.tooLarge = b.exceeds(l); b.tooLarge {
		return
	}
	if !validValue(value) {
		b.errMsg = "client sent an invalid value of header \"" + sanitizeForLog(name) + "\""
		return
	}
	if len(name) > 0 && name[0] == ':' {
		b.addPseudoHeader(name, value, c.handler)
		return
	}
	value = trimBlanks(value)
	seen := classifyName(name)
	if seen&nameInvalid != 0 {
		b.errMsg = "client sent an invalid header name \"" + sanitizeForLog(name) + "\""
		return
	}
	if !b.sawRegular && !b.trailers {
		b.buildRequestLine()
	}
	b.sawRegular = true
	if b.handleSpecialHeader(name, value) {
		return
	}
	if odd := seen&namePunct != 0 || seen&nameUnderscore != 0 && !l.AllowUnderscores; odd && l.IgnoreInvalid {
		return // dropped, as in HTTP/1
	}
	b.header.AddString(name, value)
}

// exceeds reports whether the headers received so far exceed l.
func (b *headerBlock) exceeds(l *Limits) bool {
	return l.FieldSize > 0 && b.largestField > l.FieldSize || l.HeaderSize > 0 && b.size > l.HeaderSize || l.MaxFields > 0 && b.fields > l.MaxFields
}

// countsAsHeader reports whether a field counts against max_headers. Pseudo-headers do not, and all cookie fields
// together count once.
func (b *headerBlock) countsAsHeader(name string) bool {
	if name == "cookie" {
		return len(b.cookies) == 0
	}
	return name == "" || name[0] != ':'
}

// addPseudoHeader records a pseudo-header (RFC 9113, 8.3).
func (b *headerBlock) addPseudoHeader(name, value string, handler Handler) {
	if b.trailers || b.sawRegular {
		b.errMsg = "client sent pseudo-header \"" + sanitizeForLog(name) + "\" out of place"
		return
	}
	var bit uint8
	switch name {
	case ":method":
		bit, b.method = sawMethod, value
	case ":scheme":
		bit, b.scheme = sawScheme, value
	case ":path":
		bit, b.path = sawPath, value
	case ":authority":
		bit, b.authority, b.limits = sawAuthority, value, handler.LimitsFor(value)
	case ":protocol":
		bit, b.protocol = sawProtocol, value
	default:
		b.errMsg = "client sent unknown pseudo-header \"" + sanitizeForLog(name) + "\""
		return
	}
	if b.seen&bit != 0 {
		b.errMsg = "client sent duplicate pseudo-header \"" + sanitizeForLog(name) + "\""
	}
	b.seen |= bit
}

// handleSpecialHeader applies the HTTP/2 rules for particular headers. It reports whether it consumed the field.
func (b *headerBlock) handleSpecialHeader(name, value string) bool {
	switch name {
	case "te":
		if value != "trailers" {
			b.errMsg = "client sent invalid \"te\" header"
		}
		return b.errMsg != ""
	case "cookie": // cookies may be split across fields (RFC 9113, 8.2.3)
		if b.trailers {
			return false
		}
		if len(b.cookies) > 0 {
			b.cookies = append(b.cookies, "; "...)
		}
		b.cookies = append(b.cookies, value...)
		return true
	case "content-length":
		n, ok := parseContentLength(value)
		if !ok || b.contentLength >= 0 {
			b.errMsg = "client sent invalid \"content-length\" header"
		}
		b.contentLength = n
		return b.errMsg != ""
	case "host":
		return !b.trailers && b.handleHostHeader(value)
	case "priority":
		if !b.trailers {
			b.s.priority = parsePriority(value)
		}
	}
	if isConnectionSpecific(name) {
		b.errMsg = "client sent connection-specific header \"" + sanitizeForLog(name) + "\""
		return true
	}
	return false
}

// handleHostHeader checks Host against :authority. It reports whether Host is redundant and should be dropped.
func (b *headerBlock) handleHostHeader(value string) bool {
	if b.seen&sawAuthority == 0 {
		return false
	}
	if !request.EqualFold([]byte(value), []byte(b.authority)) {
		b.errMsg = "client sent \"host\" and \":authority\" that differ"
	}
	return true
}

// buildRequestLine validates the pseudo-headers and writes the equivalent HTTP/1 request line and Host header.
func (b *headerBlock) buildRequestLine() {
	if bad := b.checkPseudo(); bad != "" {
		b.errMsg = cmp.Or(b.errMsg, bad)
		return
	}
	r := &b.s.Request.Metadata
	h := b.header
	method := b.method
	if b.protocol != "" {
		method = "GET"
	}
	dst := append(h.Buf, method...)
	r.Method = request.Span{Off: 0, End: uint32(len(dst))}
	dst = append(dst, ' ')
	from := uint32(len(dst))
	dst = append(dst, b.path...)
	r.Target = request.Span{Off: from, End: uint32(len(dst))}
	dst = append(dst, " HTTP/2.0"...)
	r.Line = request.Span{Off: 0, End: uint32(len(dst))}
	h.Buf = append(dst, "\r\n"...)
	r.MethodID = request.LookupMethodID(bytesOf(method))
	r.Version = request.HTTP20
	if b.seen&sawAuthority != 0 {
		h.AddString("host", b.authority)
	}
	if b.protocol != "" {
		h.AddString("upgrade", b.protocol)
		h.AddString("connection", "Upgrade")
	}
}

// checkPseudo validates the pseudo-headers and returns an error message, or "".
func (b *headerBlock) checkPseudo() string {
	const all = sawMethod | sawScheme | sawPath
	connect := b.method == "CONNECT"
	switch {
	case connect && b.seen&sawProtocol == 0:
		if b.seen != sawMethod|sawAuthority || b.authority == "" {
			return "client sent CONNECT with invalid pseudo-headers"
		}
		return ""
	case b.seen&all != all:
		return "client sent no :method, :scheme or :path header"
	case b.seen&sawProtocol != 0 && (!connect || b.seen&sawAuthority == 0 || !isToken(b.protocol)):
		return "client sent invalid :protocol header"
	case !isMethod(b.method):
		return "client sent invalid method: \"" + sanitizeForLog(b.method) + "\""
	case !isPath(b.path) && (b.path != "*" || b.method != "OPTIONS"): // the handler rejects "OPTIONS *"
		return "client sent invalid :path header: \"" + sanitizeForLog(b.path) + "\""
	case !isToken(b.scheme):
		return "client sent invalid :scheme header: \"" + sanitizeForLog(b.scheme) + "\""
	case b.seen&sawAuthority != 0 && !isPrintable(b.authority):
		return "client sent invalid :authority header: \"" + sanitizeForLog(b.authority) + "\""
	}
	return ""
}

// isMethod accepts the same methods as the HTTP/1 parser.
func isMethod(s string) bool {
	for i := range len(s) {
		if c := s[i]; (c < 'A' || c > 'Z') && c != '_' && c != '-' {
			return false
		}
	}
	return s != ""
}

// isPath reports whether s is a valid target for a request line.
func isPath(s string) bool { return s != "" && s[0] == '/' && isPrintable(s) }

// isPrintable reports whether s is free of spaces and control characters.
func isPrintable(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] == 0x7f {
			return false
		}
	}
	return true
}

// isToken reports whether s is a token (RFC 9110, 5.6.2).
func isToken(s string) bool {
	for i := range len(s) {
		c := s[i]
		if 'A' <= c && c <= 'Z' {
			c |= 0x20
		}
		if nameClass[c]&nameInvalid != 0 {
			return false
		}
	}
	return s != ""
}

// sanitizeForLog truncates client input and replaces unsafe characters.
func sanitizeForLog(s string) string {
	const maxLen = 60
	clean := []byte(s[:min(len(s), maxLen)])
	for i, c := range clean {
		if c < ' ' || c >= 0x7f || c == '"' {
			clean[i] = '?'
		}
	}
	return string(clean)
}

// finishHeaders dispatches a request whose headers are complete.
func (c *ServerConn) finishHeaders() error {
	b := &c.block
	s := b.s
	b.tooLarge = b.tooLarge || b.limits != nil && b.exceeds(b.limits)
	if !b.sawRegular && !b.tooLarge {
		b.buildRequestLine()
	}
	if b.errMsg == "" && b.endStream && b.contentLength > 0 {
		b.errMsg = "client sent no body, but a Content-Length"
	}
	if b.tooLarge {
		b.errMsg = ""
	}
	if s.Malformed = b.errMsg; b.errMsg != "" {
		if err := c.flood.count(serverResets, 1); err != nil {
			return err
		}
		b.contentLength = -1
	} else {
		c.flood.requests++
	}
	if len(b.cookies) > 0 && !b.tooLarge {
		b.header.Add([]byte("cookie"), b.cookies)
	}
	b.populateRequest(s, c.decoder.Size())
	s.TooLarge = b.tooLarge
	c.mu.Lock()
	s.recvEnd = b.endStream
	s.bodyRemaining = b.contentLength
	c.ids, c.streams = append(c.ids, s.id), append(c.streams, s)
	c.taskStarted()
	c.mu.Unlock()
	c.workers.run(task{c, s})
	return nil
}

// populateRequest fills in the body framing, and the basic request fields in case the headers were too large to parse
// completely.
func (b *headerBlock) populateRequest(s *ServerStream, size int) {
	r := s.Request
	s.buf = b.header.Buf[:0] // keep the grown buffer
	r.Version = request.HTTP20
	r.Length = int64(size)
	if i := b.header.Index(request.HeaderHost); i >= 0 {
		r.HostRaw = b.header.Fields[i].Value
	}
	body := &r.Body
	switch {
	case b.protocol != "" && s.Malformed == "":
		s.ExtendedConnect = true
		b.addWebSocketKey()
	case b.endStream:
	case b.contentLength >= 0:
		body.Framing, body.Length = request.FramingLength, b.contentLength
	default:
		body.Framing, body.Length = request.FramingChunked, -1
	}
	if v, ok := b.header.Get(request.HeaderExpect); ok && body.Framing != request.FramingNone {
		body.ExpectContinue = request.EqualFold(v, []byte("100-continue"))
	}
}

// addWebSocketKey adds Sec-WebSocket-Key, which HTTP/1 upstreams require and HTTP/2 omits (RFC 8441, 5.1).
func (b *headerBlock) addWebSocketKey() {
	if _, ok := b.header.Find([]byte("sec-websocket-key")); ok || b.protocol != "websocket" {
		return
	}
	var key [16]byte
	_, _ = rand.Read(key[:]) // never fails
	b.header.AddString("sec-websocket-key", base64.StdEncoding.EncodeToString(key[:]))
}

// finishTrailers attaches complete trailers to the request.
func (c *ServerConn) finishTrailers() error {
	b := &c.block
	if b.errMsg != "" || b.tooLarge {
		if b.tooLarge {
			b.errMsg = "client sent too large trailers"
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.findStream(b.id) != b.s {
		return nil // the stream has ended and may have been reused
	}
	if b.s.bodyRemaining > 0 {
		b.errMsg = cmp.Or(b.errMsg, msgContentLengthMismatch)
	}
	if b.errMsg != "" {
		return c.markMalformed(b.s, b.errMsg)
	}
	to := &b.s.Request.Body.Trailers
	to.Reset(append(to.Buf[:0], b.header.Buf...))
	for _, f := range b.header.Fields {
		f.Skip = !f.ID.AllowedInTrailer()
		to.Append(f)
	}
	c.endRequest(b.s)
	return nil
}
