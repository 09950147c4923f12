package multiplex

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
)

// HeaderLimits holds the limits for request headers. It is shared and never modified.
type HeaderLimits struct {
	MaxHeaderSize        int  // in bytes, for all request headers together
	MaxHeaderFieldSize   int  // maximum size of one header field, in bytes
	MaxHeaderFields      int  // maximum number of header fields
	AllowUnderscores     bool // accept "_" in header names (underscores_in_headers)
	IgnoreInvalidHeaders bool // drop headers with invalid names (ignore_invalid_headers)
}

// HostLimits looks up the header limits of a virtual server.
type HostLimits interface {
	// LimitsFor returns the header limits specific to authority, or nil. They are never looser than the connection's.
	LimitsFor(authority string) *HeaderLimits
}

// A RequestBuilder validates the fields of one header block at a time (RFC 9113, 8.2 and 8.3; RFC 9114, 4.2 and 4.3)
// and stores them as the equivalent HTTP/1 request. The zero value is ready to use.
type RequestBuilder struct {
	stream            *Stream // the stream whose request is being built; nil while reading trailers
	limits            *HeaderLimits
	hostLimits        HostLimits
	isTrailer         bool
	fieldCount        int
	headerSizeAsHTTP1 int // total size in HTTP/1 format
	largestFieldSize  int
	authorityLimits   *HeaderLimits
	errMsg            string // why the header block is malformed, or ""
	tooLarge          bool   // a header limit was exceeded
	header            *request.Header
	trailerBuf        *request.Header // storage for trailers; not the request's own memory, because the request may finish before they arrive

	// The request's pseudo-header values and other state that is checked once the whole header block has arrived.
	method, scheme, path, authority, protocol string
	pseudoHeadersSeen                         uint8
	sawRegularHeader                          bool // a non-pseudo header was seen
	cookies                                   []byte
	contentLength                             int64 // -1 if absent
}

// Bits of RequestBuilder.pseudoHeadersSeen.
const (
	sawMethod = 1 << iota
	sawScheme
	sawPath
	sawAuthority
	sawProtocol
)

// BeginRequest starts reading the request headers of stream s. limits apply until the :authority is known and hosts
// returns its virtual server's limits.
func (b *RequestBuilder) BeginRequest(s *Stream, limits *HeaderLimits, hosts HostLimits) {
	*b = RequestBuilder{
		stream:        s,
		limits:        limits,
		hostLimits:    hosts,
		header:        &s.Request.Header,
		cookies:       b.cookies[:0],
		contentLength: -1,
		trailerBuf:    b.trailerBuf,
	}
	b.header.Reset(s.headerBuf[:0])
}

// BeginTrailers starts a block of trailers.
func (b *RequestBuilder) BeginTrailers(limits *HeaderLimits) {
	own := b.trailerBuf
	if own == nil {
		own = &request.Header{}
	}
	*b = RequestBuilder{isTrailer: true, limits: limits, header: own, cookies: b.cookies[:0], contentLength: -1, trailerBuf: own}
	own.Reset(own.Buf[:0])
}

// FreeBuffers frees the builder's buffers. It must not be called while a header block is being read.
func (b *RequestBuilder) FreeBuffers() { *b = RequestBuilder{} }

// MarkTooLarge rejects a block that is too large to be decoded.
func (b *RequestBuilder) MarkTooLarge() { b.tooLarge = true }

// Failed reports whether the block is malformed or too large, so that further fields are ignored.
func (b *RequestBuilder) Failed() bool { return b.errMsg != "" || b.tooLarge }

// ExpectsNoBody reports whether the request declares an empty body, or declares none and has a method that rarely has
// one.
func (b *RequestBuilder) ExpectsNoBody() bool {
	switch b.method {
	case "GET", "HEAD", "DELETE", "OPTIONS":
		return b.contentLength <= 0
	}
	return b.contentLength == 0 && b.method != "CONNECT"
}

// FinishRequest completes the request and records in the stream whether it is malformed or too large. size is the
// header block's encoded size, and endStream means that no body follows. It returns the body length to enforce, or -1.
func (b *RequestBuilder) FinishRequest(size int, endStream bool) (contentLength int64) {
	s := b.stream
	b.tooLarge = b.tooLarge || (b.authorityLimits != nil && b.exceeds(b.authorityLimits))
	if !b.sawRegularHeader && !b.tooLarge {
		b.buildRequestLine()
	}
	if b.errMsg == "" && endStream && b.contentLength > 0 {
		b.errMsg = "client sent a nonzero Content-Length without a body"
	}
	if b.tooLarge {
		b.errMsg = ""
	}
	s.MalformedReason = b.errMsg
	if b.errMsg != "" {
		b.contentLength = -1
	}
	if len(b.cookies) > 0 && !b.tooLarge {
		b.header.Add([]byte("cookie"), b.cookies)
	}
	b.populateRequest(size, endStream)
	s.HeadersTooLarge = b.tooLarge
	// An idle connection must not retain the request's memory.
	b.stream = nil
	b.header = nil
	b.hostLimits = nil
	return b.contentLength
}

// TrailerError returns why a complete block of trailers must be rejected, or "".
func (b *RequestBuilder) TrailerError() string {
	if b.tooLarge {
		return "client sent too large trailers"
	}
	return b.errMsg
}

// CopyTrailers copies a complete block of trailers into the header to. Fields that are not allowed in trailers are
// marked as not to be forwarded.
func (b *RequestBuilder) CopyTrailers(to *request.Header) {
	to.Reset(append(to.Buf[:0], b.header.Buf...))
	for _, f := range b.header.Fields {
		f.SkipForwarding = !f.ID.AllowedInTrailer()
		to.Append(f)
	}
}

// AddField validates a decoded field and adds it to the block. After the first problem it does nothing.
func (b *RequestBuilder) AddField(name, value string) {
	l := b.limits
	if b.authorityLimits != nil {
		l = b.authorityLimits
	}
	if b.errMsg != "" || b.tooLarge {
		return
	}
	if b.countsTowardMaxHeaders(name) {
		b.fieldCount++
	}
	b.headerSizeAsHTTP1 += len(name) + len(value) + 4
	b.largestFieldSize = max(b.largestFieldSize, len(name)+len(value)+4)
	b.tooLarge = b.exceeds(l)
	if b.tooLarge {
		return
	}
	if !ValidValue(value) {
		b.errMsg = "client sent an invalid value of header \"" + sanitizeForLog(name) + "\""
		return
	}
	if len(name) > 0 && name[0] == ':' {
		b.addPseudoHeader(name, value)
		return
	}
	value = TrimBlanks(value)
	seen := headerNameByteClasses(name)
	if seen&nameByteInvalid != 0 {
		b.errMsg = "client sent an invalid header name \"" + sanitizeForLog(name) + "\""
		return
	}
	if !b.sawRegularHeader && !b.isTrailer {
		b.buildRequestLine()
	}
	b.sawRegularHeader = true
	if b.handleSpecialHeader(name, value) {
		return
	}
	if odd := seen&nameBytePunct != 0 || (seen&nameByteUnderscore != 0 && !l.AllowUnderscores); odd && l.IgnoreInvalidHeaders {
		return // drop the invalid header, as in HTTP/1
	}
	b.header.AddString(name, value)
}

// exceeds reports whether the headers received so far exceed l.
func (b *RequestBuilder) exceeds(l *HeaderLimits) bool {
	return (l.MaxHeaderFieldSize > 0 && b.largestFieldSize > l.MaxHeaderFieldSize) ||
		(l.MaxHeaderSize > 0 && b.headerSizeAsHTTP1 > l.MaxHeaderSize) || (l.MaxHeaderFields > 0 && b.fieldCount > l.MaxHeaderFields)
}

// countsTowardMaxHeaders reports whether a field counts against max_headers. Pseudo-headers do not, and all cookie fields
// together count once.
func (b *RequestBuilder) countsTowardMaxHeaders(name string) bool {
	if name == "cookie" {
		return len(b.cookies) == 0
	}
	return name == "" || name[0] != ':'
}

// addPseudoHeader records a pseudo-header (RFC 9113, 8.3).
func (b *RequestBuilder) addPseudoHeader(name, value string) {
	if b.isTrailer || b.sawRegularHeader {
		b.errMsg = "client sent pseudo-header \"" + sanitizeForLog(name) + "\" after regular headers or in trailers"
		return
	}
	var bit uint8
	switch name {
	case ":method":
		bit = sawMethod
		b.method = value
	case ":scheme":
		bit = sawScheme
		b.scheme = value
	case ":path":
		bit = sawPath
		b.path = value
	case ":authority":
		bit = sawAuthority
		b.authority = value
		b.authorityLimits = b.hostLimits.LimitsFor(value)
	case ":protocol":
		bit = sawProtocol
		b.protocol = value
	default:
		b.errMsg = "client sent unknown pseudo-header \"" + sanitizeForLog(name) + "\""
		return
	}
	if b.pseudoHeadersSeen&bit != 0 {
		b.errMsg = "client sent duplicate pseudo-header \"" + sanitizeForLog(name) + "\""
	}
	b.pseudoHeadersSeen |= bit
}

// handleSpecialHeader applies the rules for headers that need special treatment, such as Cookie and Host. It returns
// true if the field must not be stored as a regular header.
func (b *RequestBuilder) handleSpecialHeader(name, value string) bool {
	switch name {
	case "te":
		if value != "trailers" {
			b.errMsg = "client sent invalid \"te\" header"
		}
		return b.errMsg != ""
	case "cookie": // cookies may be split across fields (RFC 9113, 8.2.3)
		if b.isTrailer {
			return false
		}
		if len(b.cookies) > 0 {
			b.cookies = append(b.cookies, "; "...)
		}
		b.cookies = append(b.cookies, value...)
		return true
	case "content-length":
		n, ok := ParseContentLength(value)
		if !ok || b.contentLength >= 0 {
			b.errMsg = "client sent invalid \"content-length\" header"
		}
		b.contentLength = n
		return b.errMsg != ""
	case "host":
		return !b.isTrailer && b.handleHostHeader(value)
	case "priority":
		if !b.isTrailer {
			b.stream.Priority = ParsePriority(value)
		}
	}
	if IsConnectionSpecific(name) {
		b.errMsg = "client sent connection-specific header \"" + sanitizeForLog(name) + "\""
		return true
	}
	return false
}

// handleHostHeader checks Host against :authority. It reports whether Host is redundant and should be dropped.
func (b *RequestBuilder) handleHostHeader(value string) bool {
	if b.pseudoHeadersSeen&sawAuthority == 0 {
		return false
	}
	if !ascii.EqualFold(value, b.authority) {
		b.errMsg = "client sent different \"host\" and \":authority\" headers"
	}
	return true
}

// buildRequestLine validates the pseudo-headers and writes the equivalent HTTP/1 request line and Host header.
func (b *RequestBuilder) buildRequestLine() {
	if bad := b.checkPseudoHeaders(); bad != "" {
		b.errMsg = cmp.Or(b.errMsg, bad)
		if b.authority != "" && isPrintable(b.authority) {
			b.header.AddString("host", b.authority) // it selects the server whose error_page applies
		}
		return
	}
	r := &b.stream.Request.Metadata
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
	dst = append(dst, " HTTP/"...)
	dst = append(dst, '0'+byte(b.stream.Version/10), '.', '0')
	r.RequestLine = request.Span{Off: 0, End: uint32(len(dst))}
	h.Buf = append(dst, "\r\n"...)
	r.MethodID = request.LookupMethodID(bytesOf(method))
	if b.pseudoHeadersSeen&sawAuthority != 0 {
		h.AddString("host", b.authority)
	}
	if b.protocol != "" {
		h.AddString("upgrade", b.protocol)
		h.AddString("connection", "Upgrade")
	}
}

// checkPseudoHeaders validates the pseudo-headers and returns an error message, or "".
func (b *RequestBuilder) checkPseudoHeaders() string {
	const all = sawMethod | sawScheme | sawPath
	connect := b.method == "CONNECT"
	switch {
	case connect && b.pseudoHeadersSeen&sawProtocol == 0:
		if b.pseudoHeadersSeen != sawMethod|sawAuthority || b.authority == "" {
			return "client sent CONNECT with invalid pseudo-headers"
		}
		return ""
	case b.pseudoHeadersSeen&all != all:
		return "client sent no :method, :scheme or :path header"
	case b.pseudoHeadersSeen&sawProtocol != 0 && (!connect || b.pseudoHeadersSeen&sawAuthority == 0 || !isToken(b.protocol)):
		return "client sent invalid :protocol header"
	case !isMethod(b.method):
		return "client sent invalid method: \"" + sanitizeForLog(b.method) + "\""
	case !isPath(b.path) && (b.path != "*" || b.method != "OPTIONS"): // "OPTIONS *" passes here; the request handler rejects it later
		return "client sent invalid :path header: \"" + sanitizeForLog(b.path) + "\""
	case !isToken(b.scheme):
		return "client sent invalid :scheme header: \"" + sanitizeForLog(b.scheme) + "\""
	case b.pseudoHeadersSeen&sawAuthority != 0 && !isPrintable(b.authority):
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
		if nameByteClasses[ascii.LowerByte(s[i])]&nameByteInvalid != 0 {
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

// populateRequest sets the request's body framing. It also sets the version, header length and host, in case the
// headers were too large to parse completely.
func (b *RequestBuilder) populateRequest(size int, endStream bool) {
	s := b.stream
	r := s.Request
	s.headerBuf = b.header.Buf[:0] // keep the header buffer, which may have grown, for the next request
	r.Version = s.Version
	r.HeaderLength = int64(size)
	if i := b.header.Index(request.HeaderHost); i >= 0 {
		r.HostRaw = b.header.Fields[i].Value
	}
	body := &r.Body
	body.DeclaredEmpty = b.contentLength == 0
	switch {
	case b.protocol != "" && s.MalformedReason == "":
		s.ExtendedConnect = true
		b.addWebSocketKey()
	case endStream:
	case b.contentLength >= 0:
		body.Framing = request.FramingLength
		body.DeclaredLength = b.contentLength
	default:
		body.Framing = request.FramingChunked
		body.DeclaredLength = -1
	}
	if v, ok := b.header.Get(request.HeaderExpect); ok && body.Framing != request.FramingNone {
		body.ExpectContinue = request.EqualFold(v, "100-continue")
	}
}

// addWebSocketKey adds Sec-WebSocket-Key, which HTTP/1 upstreams require and extended CONNECT omits (RFC 8441, 5.1).
func (b *RequestBuilder) addWebSocketKey() {
	if _, ok := b.header.Find([]byte("sec-websocket-key")); ok || b.protocol != "websocket" {
		return
	}
	var key [16]byte
	_, _ = rand.Read(key[:]) // rand.Read never fails
	b.header.AddString("sec-websocket-key", base64.StdEncoding.EncodeToString(key[:]))
}
