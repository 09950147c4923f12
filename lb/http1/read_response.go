package http1

import "github.com/weir-lb/weir/lb/request"

// StatusLine is the status line of an upstream response. Reason refers to the response header's buffer.
type StatusLine struct {
	Version request.Version
	Status  int // 100 to 999
	Reason  request.Span
}

// ParseResponse parses the status line and headers at the start of buf (RFC 9112, 4). It returns the header length, or
// 0 if more data is needed; in that case call it again with the whole input. Spans refer to buf. An error's reason is
// worded for the error log.
func ParseResponse(h *request.Header, line *StatusLine, buf []byte, lim *Limits) (n int, err *request.Error) {
	h.Reset(buf)
	at, status := line.parse(buf[:endWithinSizeLimit(0, lim.MaxStartLineSize, len(buf))])
	if status == parseIncomplete && lim.MaxStartLineSize > 0 && len(buf) >= lim.MaxStartLineSize {
		status = parseHeaderTooLarge
	}
	fields := headerFieldReader{header: h, limits: lim, section: responseSection, pos: at}
	if status == parseOK {
		status = fields.read()
	} else if status == parseBadLine {
		return 0, upstreamError("upstream sent no valid HTTP/1.0 header: " + quoteExcerpt(buf))
	}
	return fields.responseHeaderLenOrError(status)
}

// ParseCGIHeader is like ParseResponse for a response that has no status line.
func ParseCGIHeader(h *request.Header, buf []byte, lim *Limits) (n int, err *request.Error) {
	h.Reset(buf)
	fields := headerFieldReader{header: h, limits: lim, section: cgiSection}
	return fields.responseHeaderLenOrError(fields.read())
}

// responseHeaderLenOrError returns the length of a response header, or the error that status stands for.
func (f *headerFieldReader) responseHeaderLenOrError(status parseStatus) (n int, err *request.Error) {
	switch status {
	case parseOK:
		return f.pos, nil
	case parseIncomplete:
		return 0, nil
	case parseLineTooLong, parseHeaderTooLarge:
		return 0, upstreamError("upstream sent too big header")
	case parseTooManyFields:
		return 0, upstreamError("upstream sent too many header lines")
	}
	return 0, upstreamError("upstream sent invalid header: " + quoteExcerpt(f.header.Buf[f.pos:]))
}

// MayStartWithStatusLine reports whether buf starts with a valid status line, or with a part of one.
func MayStartWithStatusLine(buf []byte) bool {
	var line StatusLine
	_, status := line.parse(buf)
	return status != parseBadLine
}

// parse parses the status line and its line ending. The reason phrase, and the space before it, may be missing; that is
// common and harmless.
func (l *StatusLine) parse(buf []byte) (next int, status parseStatus) {
	if n := len(statusLineOK); len(buf) >= n && string(buf[:n]) == statusLineOK {
		*l = StatusLine{Version: request.HTTP11, Status: 200, Reason: request.Span{Off: uint32(n - len("OK\r\n")), End: uint32(n - 2)}}
		return n, parseOK
	}
	start, status := l.parseVersion(buf)
	if status != parseOK {
		return 0, status
	}
	for start < len(buf) && buf[start] == ' ' {
		start++
	}
	codeEnd := start + statusCodeLength
	if codeEnd >= len(buf) {
		if lineLength(buf[start:]) < len(buf)-start {
			return 0, parseBadLine
		}
		return 0, parseIncomplete
	}
	if c := buf[codeEnd]; c != ' ' && !isOneOf(c, "\r\n\t.") { // IIS sends codes such as 403.1
		return 0, parseBadLine
	}
	end, status := valueEnd(buf, codeEnd)
	if status != parseOK {
		return 0, status
	}
	if !l.ParseStatus(buf, request.Span{Off: uint32(start), End: uint32(end)}) {
		return 0, parseBadLine
	}
	if buf[end] == '\n' {
		return end + 1, parseOK
	}
	if end+1 >= len(buf) {
		return 0, parseIncomplete
	}
	if buf[end+1] != '\n' {
		return 0, parseBadLine
	}
	return end + 2, parseOK
}

// parseVersion parses the protocol version and the space after it. Like nginx it accepts any version from 1.0, because
// uWSGI responds with that of the client, such as HTTP/2.0.
func (l *StatusLine) parseVersion(buf []byte) (next int, status parseStatus) {
	const pattern = "HTTP/1.1 "
	const major, minor = 5, 7
	l.Version = request.HTTP11
	if len(buf) >= len(pattern) && string(buf[:len(pattern)]) == pattern {
		return len(pattern), parseOK
	}
	for i, c := range buf[:min(len(buf), len(pattern))] {
		valid := c == pattern[i]
		switch i {
		case major:
			valid = isDigit(c) && c != '0'
		case minor:
			valid = isDigit(c)
		}
		if !valid {
			return 0, parseBadLine
		}
	}
	if len(buf) < len(pattern) {
		return 0, parseIncomplete
	}
	if buf[major] == '1' && buf[minor] == '0' {
		l.Version = request.HTTP10
	}
	return len(pattern), parseOK
}

const statusCodeLength = 3

// ParseStatus sets l.Status and l.Reason from a span of buf such as "404 Not Found", and reports whether that starts with
// a status code. If no white space follows the code, as in "200OK", l.Reason is zero, which stands for the standard phrase.
func (l *StatusLine) ParseStatus(buf []byte, span request.Span) bool {
	text := buf[span.Off:span.End]
	if len(text) < statusCodeLength || text[0] == '0' {
		return false
	}
	code := 0
	for _, c := range text[:statusCodeLength] {
		if !isDigit(c) {
			return false
		}
		code = code*10 + int(c-'0')
	}
	l.Status = code
	switch {
	case len(text) == statusCodeLength:
		l.Reason = request.Span{Off: span.End, End: span.End}
	case isBlank(text[statusCodeLength]):
		l.Reason = request.Span{Off: span.Off + statusCodeLength + 1, End: span.End}
	default:
		l.Reason = request.Span{}
	}
	return true
}
