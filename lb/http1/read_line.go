package http1

import (
	"strconv"

	"github.com/weir-lb/weir/lb/request"
)

// parseStatus values that only the request line can produce.
const (
	parseBadMethod parseStatus = iota + 100
	parseBadVersion
)

// requestLineParser parses "method SP target SP version" and the line ending. buf is truncated to the line length
// limit.
type requestLineParser struct {
	buf          []byte
	pos          int
	allowConnect bool
}

// parse stores the parts of the line in r and advances past it. Parts must be separated by exactly one space; other
// separators that a lenient parser might accept are rejected (RFC 9112, 3).
func (l *requestLineParser) parse(r *request.Request) parseStatus {
	start := l.pos
	if status := l.parseMethod(r); status != parseOK {
		return status
	}
	if status := l.parseTarget(r); status != parseOK {
		return status
	}
	if status := l.parseVersion(r); status != parseOK {
		return status
	}
	r.RequestLine = request.Span{Off: uint32(start), End: uint32(l.pos)}
	return l.parseLineEnd()
}

func (l *requestLineParser) parseMethod(r *request.Request) parseStatus {
	i := l.pos
	if rest := l.buf[i:]; len(rest) > 4 && string(rest[:4]) == "GET " {
		r.Method = request.Span{Off: uint32(i), End: uint32(i + 3)}
		r.MethodID = request.MethodGet
		l.pos = i + 4
		return parseOK
	}
	for i < len(l.buf) && byteClass[l.buf[i]]&validInMethod != 0 {
		i++
	}
	if i >= len(l.buf) {
		return parseIncomplete
	}
	if i == l.pos || l.buf[i] != ' ' {
		return parseBadMethod
	}
	r.Method = request.Span{Off: uint32(l.pos), End: uint32(i)}
	r.MethodID = request.LookupMethodID(l.buf[l.pos:i])
	l.pos = i + 1
	return parseOK
}

// parseTarget accepts origin-form and absolute-form (RFC 9112, 3.2), and authority-form if CONNECT is allowed.
// Asterisk-form ("OPTIONS *") is not supported.
func (l *requestLineParser) parseTarget(r *request.Request) parseStatus {
	i := l.pos
	if l.allowConnect && r.MethodID == request.MethodConnect {
		return l.parseAuthority(r)
	}
	if i >= len(l.buf) {
		return parseIncomplete
	}
	if l.buf[i] != '/' && !isAlpha(l.buf[i]) {
		return parseBadLine
	}
	end := indexSpaceOrControl(l.buf, i)
	if end >= len(l.buf) {
		return parseIncomplete
	}
	if l.buf[end] != ' ' {
		return parseBadLine
	}
	r.Scheme = request.Span{}
	r.HostRaw = request.Span{}
	r.Target = request.Span{Off: uint32(i), End: uint32(end)}
	l.pos = end + 1
	if l.buf[i] != '/' {
		return parseAbsoluteForm(r, l.buf[:end], i)
	}
	return parseOK
}

// parseAuthority parses the host and port of a CONNECT request (RFC 9112, 3.2.3). Such a request has no path, so
// r.Target is set to the "/" inside "HTTP/1.1".
func (l *requestLineParser) parseAuthority(r *request.Request) parseStatus {
	end := indexSpaceOrControl(l.buf, l.pos)
	if end >= len(l.buf) {
		return parseIncomplete
	}
	_, port, ok := NormalizeHost(nil, l.buf[l.pos:end])
	if n, err := strconv.ParseUint(string(port), 10, 16); !ok || err != nil || n == 0 || l.buf[end] != ' ' {
		return parseBadLine
	}
	slash := end + len(" HTTP")
	if slash >= len(l.buf) {
		return parseIncomplete
	}
	r.Scheme = request.Span{}
	r.HostRaw = request.Span{Off: uint32(l.pos), End: uint32(end)}
	r.Target = request.Span{Off: uint32(slash), End: uint32(slash + 1)}
	l.pos = end + 1
	return parseOK
}

// parseAbsoluteForm parses the URI in buf[i:] (RFC 9112, 3.2.2). If the URI has no path, Target starts at the "?" of
// the query, or else points at the first slash of "://" so that it reads as "/".
func parseAbsoluteForm(r *request.Request, buf []byte, i int) parseStatus {
	colon := i
	for colon < len(buf) && byteClass[buf[colon]]&validInScheme != 0 {
		colon++
	}
	if len(buf)-colon < 3 || string(buf[colon:colon+3]) != "://" {
		return parseBadLine
	}
	host := colon + 3
	path := host
	for path < len(buf) && buf[path] != '/' && buf[path] != '?' {
		path++
	}
	if !validHost(buf[host:path]) {
		return parseBadLine
	}
	r.Scheme = request.Span{Off: uint32(i), End: uint32(colon)}
	r.HostRaw = request.Span{Off: uint32(host), End: uint32(path)}
	r.Target = request.Span{Off: uint32(path), End: uint32(len(buf))}
	if path == len(buf) {
		r.Target = request.Span{Off: uint32(colon + 1), End: uint32(colon + 2)}
	}
	return parseOK
}

// httpVersionLength is the length of "HTTP/1.1".
const httpVersionLength = 8

// parseVersion accepts "HTTP/1." followed by a digit. A minor version above 1 is treated as 1.1 (RFC 9110, 2.5).
func (l *requestLineParser) parseVersion(r *request.Request) parseStatus {
	v := l.buf[l.pos:]
	if len(v) < httpVersionLength {
		if lineLength(v) < len(v) {
			return parseBadLine
		}
		return parseIncomplete
	}
	v = v[:httpVersionLength]
	if string(v) == "HTTP/1.1" {
		r.Version = request.HTTP11
		l.pos += httpVersionLength
		return parseOK
	}
	if string(v[:5]) != "HTTP/" || v[5] < '1' || v[5] > '9' || v[6] != '.' || !isDigit(v[7]) {
		return parseBadLine
	}
	if v[5] != '1' {
		return parseBadVersion
	}
	r.Version = request.HTTP11
	if v[7] == '0' {
		r.Version = request.HTTP10
	}
	l.pos += httpVersionLength
	return parseOK
}

// parseLineEnd accepts CRLF or a bare LF (RFC 9112, 2.2).
func (l *requestLineParser) parseLineEnd() parseStatus {
	rest := l.buf[l.pos:]
	switch {
	case len(rest) > 0 && rest[0] == '\n':
		l.pos++
	case len(rest) == 0 || (rest[0] == '\r' && len(rest) == 1):
		return parseIncomplete
	case rest[0] == '\r' && rest[1] == '\n':
		l.pos += 2
	default:
		return parseBadLine
	}
	return parseOK
}
