package http1

import (
	"bytes"

	"github.com/weir-lb/weir/lb/request"
)

// parseStatus is the result of parsing a line or a header block.
type parseStatus uint8

const (
	parseOK         parseStatus = iota
	parseIncomplete             // more data is needed
	parseBadLine                // the line is malformed
	parseLineTooLong
	parseHeaderTooLarge
	parseTooManyFields
)

// headerSectionKind identifies the kind of header block. Each kind has its own rules.
type headerSectionKind uint8

const (
	// requestSection is a request header. Names that nginx considers invalid are dropped or accepted according to
	// Limits.
	requestSection headerSectionKind = iota
	// responseSection is a response header. White space before a colon is removed (RFC 9112, 5.1).
	responseSection
	// trailerSection holds trailers. Every line must end in CRLF, as everywhere in chunked encoding.
	trailerSection
	// cgiSection is the header of a CGI response. It has no status line, so only malformed fields can reveal that the
	// data is not a response at all.
	cgiSection
)

// headerFieldReader parses the field lines of one header block.
type headerFieldReader struct {
	header      *request.Header
	limits      *Limits
	section     headerSectionKind
	headerStart int // offset of the start of the header, for Limits.MaxHeaderSize
	pos         int // offset of the next line, or of the bad line after an error
}

// read appends all fields to the header and advances past the empty line. It never reads beyond the limits, so the
// result does not depend on how much data has arrived.
func (f *headerFieldReader) read() parseStatus {
	all := f.header.Buf
	maxFields := f.limits.maxFields()
	total := endWithinSizeLimit(f.headerStart, f.limits.MaxHeaderSize, len(all))
	for lines := 0; ; lines++ {
		lines += f.readCanonicalLines(all[:total], maxFields-lines)
		next, status := f.readLine(all[:endWithinSizeLimit(f.pos, f.limits.MaxFieldSize, total)])
		if status == parseIncomplete {
			return f.unterminatedLineStatus()
		}
		if status != parseOK {
			return status
		}
		if next < 0 {
			return parseOK
		}
		if lines >= maxFields {
			return parseTooManyFields
		}
		f.pos = next
	}
}

// unterminatedLineStatus returns parseIncomplete for a header line that has no line ending yet, or a size error if it has
// reached a limit. Reaching a limit exactly counts as exceeding it, because the buffer may have no space for another
// byte.
func (f *headerFieldReader) unterminatedLineStatus() parseStatus {
	all := len(f.header.Buf)
	switch {
	case f.limits.MaxFieldSize > 0 && all-f.pos >= f.limits.MaxFieldSize:
		return parseLineTooLong
	case f.limits.MaxHeaderSize > 0 && all-f.headerStart >= f.limits.MaxHeaderSize:
		return parseHeaderTooLarge
	}
	return parseIncomplete
}

// readCanonicalLines is the fast path for lines of the form "Name: value" CRLF. It reads up to limit of them and returns how
// many. It stops before a line that has another form, is incomplete or is too long.
func (f *headerFieldReader) readCanonicalLines(buf []byte, limit int) (lines int) {
	for ; lines < limit; lines++ {
		line := buf[f.pos:]
		colon, end := splitCanonicalLine(line)
		if end == 0 || (f.limits.MaxFieldSize > 0 && end+2 > f.limits.MaxFieldSize) {
			break
		}
		id := request.LookupHeaderID(line[:colon])
		if id == request.HeaderOther && indexNonNameByte(line, 0) < colon {
			break
		}
		field := f.header.AppendEmpty(id)
		at := uint32(f.pos)
		field.Name = request.Span{Off: at, End: at + uint32(colon)}
		field.Value = request.Span{Off: field.Name.End + 2, End: at + uint32(end)}
		field.LineEnd = field.Value.End + 2
		f.pos += end + 2
	}
	return lines
}

// splitCanonicalLine returns the offsets of the colon and the CR in a line of the form "Name: value" CRLF at the start of b, or zeros.
// It does not check the bytes of the name.
func splitCanonicalLine(b []byte) (colon, end int) {
	if len(b) == 0 || b[0] <= ' ' || b[0] == ':' { // the empty line ends the header; avoid searching the body for a colon
		return 0, 0
	}
	colon = indexColon(b)
	rest := b[colon:]
	if len(rest) < 3 || rest[1] != ' ' || rest[2] <= ' ' {
		return 0, 0
	}
	n := indexByteBelowOrDEL(rest, ' ') // indexControlChar, which is too large to be inlined
	if n < 3 || n >= len(rest)-1 || rest[n] != '\r' || rest[n+1] != '\n' || rest[n-1] == ' ' {
		return 0, 0
	}
	return colon, colon + n
}

// readLine parses a line of any form and returns the offset of the next one. For the empty line it returns -1 and
// advances f.pos past it.
func (f *headerFieldReader) readLine(buf []byte) (next int, status parseStatus) {
	if f.pos >= len(buf) {
		return 0, parseIncomplete
	}
	switch buf[f.pos] {
	case '\r', '\n':
		end, status := f.readLineEnd(buf, f.pos)
		if status == parseOK {
			f.pos = end
		}
		return -1, status
	}
	return f.readField(buf)
}

// readLineEnd consumes the CRLF or bare LF at i. A bare CR makes the message invalid (RFC 9112, 2.2).
func (f *headerFieldReader) readLineEnd(buf []byte, i int) (next int, status parseStatus) {
	if buf[i] == '\n' {
		if f.section == trailerSection {
			return 0, parseBadLine
		}
		f.header.AllLinesEndInCRLF = false
		return i + 1, parseOK
	}
	if i+1 >= len(buf) {
		return 0, parseIncomplete
	}
	if buf[i] != '\r' || buf[i+1] != '\n' {
		return 0, parseBadLine
	}
	return i + 2, parseOK
}

// skipRepeatedCRs returns the offset of the last of the CRs at i. They are tolerated only in a response, where a
// program that writes CRLF to a text stream on Windows causes them.
func (f *headerFieldReader) skipRepeatedCRs(buf []byte, i int) int {
	if f.section != responseSection && f.section != cgiSection {
		return i
	}
	for i+1 < len(buf) && buf[i] == '\r' && buf[i+1] == '\r' {
		i++
	}
	return i
}

// readField parses one header line. A line that starts with white space (obs-fold) has no name and is rejected (RFC
// 9112, 5.2).
func (f *headerFieldReader) readField(buf []byte) (next int, status parseStatus) {
	nameStop := indexNonNameByte(buf, f.pos)
	colon := nameStop
	byteClasses := uint8(0)
	if colon >= len(buf) || buf[colon] != ':' {
		nameStop, colon, byteClasses, status = f.scanNameWithSpecialChars(buf)
		if status == parseBadLine && f.canSkipInvalidLine(buf) {
			return f.skipLine(buf)
		}
		if status != parseOK {
			return 0, status
		}
	}
	if nameStop == f.pos {
		return 0, parseBadLine
	}
	canonical := nameStop == colon
	value := colon + 1
	if value < len(buf) && buf[value] == ' ' {
		value++
	} else {
		canonical = false
	}
	for value < len(buf) && isBlank(buf[value]) {
		value++
		canonical = false
	}
	end, status := valueEnd(buf, value)
	if status != parseOK {
		return 0, status
	}
	lineEnd := f.skipRepeatedCRs(buf, end)
	next, status = f.readLineEnd(buf, lineEnd)
	if status != parseOK {
		return 0, status
	}
	canonical = canonical && lineEnd == end
	if byteClasses != 0 {
		if keep, ok := f.checkNameByteClasses(byteClasses); !ok {
			return 0, parseBadLine
		} else if !keep {
			return next, parseOK
		}
	}
	for end > value && isBlank(buf[end-1]) {
		end--
		canonical = false
	}
	if !canonical {
		f.header.AllLinesEndInCRLF = false
	}
	f.header.Append(request.HeaderField{
		Name:    request.Span{Off: uint32(f.pos), End: uint32(nameStop)},
		Value:   request.Span{Off: uint32(value), End: uint32(end)},
		LineEnd: uint32(next),
		ID:      request.LookupHeaderID(buf[f.pos:nameStop]),
	})
	return next, parseOK
}

// canSkipInvalidLine reports whether the invalid line at f.pos is dropped rather than an error.
func (f *headerFieldReader) canSkipInvalidLine(buf []byte) bool {
	if f.section == cgiSection { // nginx accepts a single word, such as "charset=utf-8", and a stray status line
		end := indexSpaceOrControl(buf, f.pos)
		return buf[end] == '\r' || buf[end] == '\n' || bytes.HasPrefix(buf[f.pos:], []byte("HTTP/"))
	}
	return f.section == responseSection && !isBlank(buf[f.pos])
}

// skipLine drops a response line that is not a valid field, such as one without a colon. Some applications send these,
// and they should not break the site.
func (f *headerFieldReader) skipLine(buf []byte) (next int, status parseStatus) {
	end, status := valueEnd(buf, f.pos)
	if status != parseOK {
		return 0, status
	}
	return f.readLineEnd(buf, f.skipRepeatedCRs(buf, end))
}

// scanNameWithSpecialChars finds the end of a name that contains more than letters, digits and hyphens, and returns the byte
// classes seen.
func (f *headerFieldReader) scanNameWithSpecialChars(buf []byte) (nameStop, colon int, byteClasses uint8, status parseStatus) {
	i := f.pos
	for i < len(buf) && nameByteClasses[buf[i]] < nameByteColon {
		byteClasses |= nameByteClasses[buf[i]]
		i++
	}
	nameStop = i
	if f.section == responseSection && i > f.pos {
		for i < len(buf) && isBlank(buf[i]) {
			i++
		}
	}
	switch {
	case i >= len(buf):
		return 0, 0, 0, parseIncomplete
	case buf[i] != ':':
		return 0, 0, 0, parseBadLine
	}
	return nameStop, i, byteClasses, parseOK
}

// valueEnd returns the offset of the line ending after a value. A value may contain any byte except NUL (RFC 9110,
// 5.5).
func valueEnd(buf []byte, i int) (int, parseStatus) {
	for {
		i += indexControlChar(buf[i:])
		if i >= len(buf) {
			return 0, parseIncomplete
		}
		switch buf[i] {
		case '\r', '\n':
			return i, parseOK
		case 0:
			return 0, parseBadLine
		}
		i++
	}
}

// checkNameByteClasses reports, from the byte classes seen in a name, whether to keep the field and whether the message is
// valid.
func (f *headerFieldReader) checkNameByteClasses(byteClasses uint8) (keep, ok bool) {
	switch f.section {
	case responseSection, cgiSection:
		return byteClasses&nameByteNonToken == 0, true
	case trailerSection:
		return true, byteClasses&nameByteNonToken == 0
	}
	odd := byteClasses&(nameBytePunct|nameByteNonToken) != 0 || !f.limits.AllowUnderscores
	if odd && f.limits.IgnoreInvalidHeaders {
		return false, true
	}
	return true, byteClasses&nameByteNonToken == 0
}
