package http1

import "github.com/weir-lb/weir/lb/request"

// ParseRequest parses the request header at the start of buf into r (RFC 9112, 2 and 3): the request line, header
// fields, host, length and body framing. It returns the header length including any leading empty lines, or 0 if more
// data is needed; in that case call it again with the whole input. Spans refer to buf.
//
// An error carries the status to respond with, after which the connection must be closed. r.Line then holds as much of
// the request line as can be logged.
func ParseRequest(r *request.Request, buf []byte, lim *Limits) (n int, err *request.Error) {
	r.Header.Reset(buf)
	start, status := skipEmptyLines(buf, lim)
	if status != parseOK {
		return 0, requestLineError(r, start, status)
	}
	line := requestLineParser{buf: buf[:endWithinSizeLimit(start, lim.MaxStartLineSize, len(buf))], pos: start, allowConnect: lim.AllowConnect}
	status = line.parse(r)
	if status == parseIncomplete && lim.MaxStartLineSize > 0 && len(buf)-start >= lim.MaxStartLineSize {
		status = parseLineTooLong
	}
	if status != parseOK {
		return 0, requestLineError(r, start, status)
	}
	fields := headerFieldReader{header: &r.Header, limits: lim, section: requestSection, headerStart: start, pos: line.pos}
	status = fields.read()
	if status != parseOK {
		return 0, fieldError(buf[fields.pos:], status)
	}
	r.HeaderLength = int64(fields.pos - start)
	if err := checkRequest(r, lim.AllowConnect); err != nil {
		return 0, err
	}
	return fields.pos, nil
}

// skipEmptyLines returns the offset of the request line (RFC 9112, 2.2). Leading empty lines are limited to the maximum
// size of a request line.
func skipEmptyLines(buf []byte, lim *Limits) (at int, status parseStatus) {
	end := endWithinSizeLimit(0, lim.MaxStartLineSize, len(buf))
	for at < end {
		switch {
		case buf[at] == '\n':
			at++
		case buf[at] != '\r':
			return at, parseOK
		case at+1 >= end:
			return at, incompleteOrTooLong(at+1, lim.MaxStartLineSize)
		case buf[at+1] == '\n':
			at += 2
		default:
			return at, parseBadLine
		}
	}
	return at, incompleteOrTooLong(at, lim.MaxStartLineSize)
}

// incompleteOrTooLong classifies an unterminated line of n bytes: parseBadLine if n has reached the limit size (0 means
// none), otherwise parseIncomplete.
func incompleteOrTooLong(n, size int) parseStatus {
	if size > 0 && n >= size {
		return parseBadLine
	}
	return parseIncomplete
}

// checkRequest validates the header as a whole. connect allows the CONNECT method.
func checkRequest(r *request.Request, connect bool) *request.Error {
	if err := checkDuplicateHeaders(&r.Header); err != nil {
		return err
	}
	if err := checkHost(r); err != nil {
		return err
	}
	if err := SetRequestFraming(r); err != nil {
		return err
	}
	if connect && r.MethodID == request.MethodConnect {
		if r.Version < request.HTTP11 {
			return headerError(405, "client sent CONNECT method")
		}
		if r.Body.Framing != request.FramingNone {
			return headerError(400, "client sent CONNECT request with body")
		}
		return nil
	}
	return checkMethod(r)
}

// CheckRequest applies the HTTP/1 validation rules to a request received over another protocol. Body framing is left to
// that protocol.
func CheckRequest(r *request.Request) *request.Error {
	if err := checkDuplicateHeaders(&r.Header); err != nil {
		return err
	}
	if err := checkHost(r); err != nil {
		return err
	}
	return checkMethod(r)
}

// checkMethod rejects methods that a reverse proxy does not serve.
func checkMethod(r *request.Request) *request.Error {
	switch r.MethodID {
	case request.MethodConnect:
		return headerError(405, "client sent CONNECT method")
	case request.MethodTrace:
		return headerError(405, "client sent TRACE method")
	}
	return nil
}

// requestLineError converts the status of a request line to an error, or nil if more data is needed.
func requestLineError(r *request.Request, start int, status parseStatus) *request.Error {
	if status == parseIncomplete {
		return nil
	}
	rest := r.Header.Buf[start:]
	r.RequestLine = request.Span{Off: uint32(start), End: uint32(start + lineLength(rest))}
	switch status {
	case parseBadMethod:
		return requestError(400, "client sent invalid method while reading client request line")
	case parseBadVersion:
		return requestError(505, "client sent invalid version while reading client request line")
	case parseLineTooLong:
		return requestError(414, "client sent too long URI while reading client request line")
	}
	return requestError(400, "client sent invalid request while reading client request line")
}

// fieldError converts the status of the header lines to an error, or nil if more data is needed. line starts at the
// offending line.
func fieldError(line []byte, status parseStatus) *request.Error {
	switch status {
	case parseIncomplete:
		return nil
	case parseLineTooLong:
		return headerError(494, "client sent too long header line: "+quoteExcerpt(line))
	case parseHeaderTooLarge:
		return headerError(494, "client sent too large request")
	case parseTooManyFields:
		return headerError(494, "client sent too many header lines")
	}
	return headerError(400, "client sent invalid header line: "+quoteExcerpt(line))
}
