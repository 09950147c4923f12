package http1

import "github.com/weir-lb/weir/lb/request"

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

// section identifies the kind of header block. Each kind has its own rules.
type section uint8

const (
	// Names that nginx considers invalid are dropped or accepted according to Limits.
	requestSection section = iota
	// White space before the colon is removed (RFC 9112, 5.1).
	responseSection
	// Every line must end in CRLF, as everywhere in chunked encoding.
	trailerSection
)

// fieldReader parses the field lines of one header block.
type fieldReader struct {
	header  *request.Header
	lim     *Limits
	section section
	start   int // offset of the start of the header, for Limits.TotalSize
	pos     int // offset of the next line, or of the bad line after an error
}

// read appends all fields to the header and advances past the empty line. It never reads beyond the limits, so the
// result does not depend on how much data has arrived.
func (f *fieldReader) read() parseStatus {
	all := f.header.Buf
	maxFields := f.lim.maxFields()
	total := limitEnd(f.start, f.lim.TotalSize, len(all))
	for lines := 0; ; lines++ {
		end := limitEnd(f.pos, f.lim.FieldSize, total)
		if lines < maxFields {
			if n := f.readCanonicalLine(all[f.pos:end]); n > 0 {
				f.pos += n
				continue
			}
		}
		next, status := f.readLine(all[:end])
		if status == parseIncomplete {
			return f.incompleteStatus()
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

// incompleteStatus returns the status for an unterminated line. Reaching a limit exactly counts as exceeding it,
// because the buffer may have no space for another byte.
func (f *fieldReader) incompleteStatus() parseStatus {
	all := len(f.header.Buf)
	switch {
	case f.lim.FieldSize > 0 && all-f.pos >= f.lim.FieldSize:
		return parseLineTooLong
	case f.lim.TotalSize > 0 && all-f.start >= f.lim.TotalSize:
		return parseHeaderTooLarge
	}
	return parseIncomplete
}

// readCanonicalLine is the fast path for a line of the form "Name: value" CRLF. It returns the line's length, or 0
// without side effects if the line has another form or is incomplete.
func (f *fieldReader) readCanonicalLine(line []byte) int {
	if len(line) == 0 || line[0] <= ' ' { // end of the header; avoid searching the body for a colon
		return 0
	}
	colon := indexColon(line)
	if len(line)-colon < 3 || line[colon+1] != ' ' || line[colon+2] <= ' ' {
		return 0
	}
	value := colon + 2
	end := skipText(line, value)
	if len(line)-end < 2 || line[end] != '\r' || line[end+1] != '\n' || line[end-1] == ' ' {
		return 0
	}
	id := request.LookupHeaderID(line[:colon])
	if id == request.HeaderOther && (colon == 0 || skipName(line[:colon], 0) < colon) {
		return 0
	}
	at := uint32(f.pos)
	field := f.header.AppendEmpty(id)
	field.Name = request.Span{Off: at, End: at + uint32(colon)}
	field.Value = request.Span{Off: at + uint32(value), End: at + uint32(end)}
	field.LineEnd = at + uint32(end) + 2
	return end + 2
}

// readLine parses a line of any form and returns the offset of the next one. For the empty line it returns -1 and
// advances f.pos past it.
func (f *fieldReader) readLine(buf []byte) (next int, status parseStatus) {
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
func (f *fieldReader) readLineEnd(buf []byte, i int) (next int, status parseStatus) {
	if buf[i] == '\n' {
		if f.section == trailerSection {
			return 0, parseBadLine
		}
		f.header.CRLF = false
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

// readField parses one header line. A line that starts with white space (obs-fold) has no name and is rejected (RFC
// 9112, 5.2).
func (f *fieldReader) readField(buf []byte) (next int, status parseStatus) {
	nameStop := skipName(buf, f.pos)
	colon, seen := nameStop, uint8(0)
	if colon >= len(buf) || buf[colon] != ':' {
		nameStop, colon, seen, status = f.scanUnusualName(buf)
		if status == parseBadLine && f.section == responseSection && !isBlank(buf[f.pos]) {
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
	}
	for value < len(buf) && isBlank(buf[value]) {
		value++
		canonical = false
	}
	end, status := valueEnd(buf, value)
	if status != parseOK {
		return 0, status
	}
	if next, status = f.readLineEnd(buf, end); status != parseOK {
		return 0, status
	}
	if seen != 0 {
		if keep, ok := f.checkNameClasses(seen); !ok {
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
		f.header.CRLF = false
	}
	f.header.Append(request.HeaderField{
		Name:    request.Span{Off: uint32(f.pos), End: uint32(nameStop)},
		Value:   request.Span{Off: uint32(value), End: uint32(end)},
		LineEnd: uint32(next),
		ID:      request.LookupHeaderID(buf[f.pos:nameStop]),
	})
	return next, parseOK
}

// skipLine drops a response line that is not a valid field, such as one without a colon. Some applications send these,
// and they should not break the site.
func (f *fieldReader) skipLine(buf []byte) (next int, status parseStatus) {
	end, status := valueEnd(buf, f.pos)
	if status != parseOK {
		return 0, status
	}
	return f.readLineEnd(buf, end)
}

// scanUnusualName finds the end of a name that contains more than letters, digits and hyphens, and returns the byte
// classes seen.
func (f *fieldReader) scanUnusualName(buf []byte) (nameStop, colon int, seen uint8, status parseStatus) {
	i := f.pos
	for i < len(buf) && nameClass[buf[i]] < nameColon {
		seen |= nameClass[buf[i]]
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
	return nameStop, i, seen, parseOK
}

// valueEnd returns the offset of the line ending after a value. A value may contain any byte except NUL (RFC 9110,
// 5.5).
func valueEnd(buf []byte, i int) (int, parseStatus) {
	for {
		i = skipText(buf, i)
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

// checkNameClasses reports, from the byte classes seen in a name, whether to keep the field and whether the message is
// valid.
func (f *fieldReader) checkNameClasses(seen uint8) (keep, ok bool) {
	switch f.section {
	case responseSection:
		return seen&nameNonToken == 0, true
	case trailerSection:
		return true, seen&nameNonToken == 0
	}
	odd := seen&(nameToken|nameNonToken) != 0 || !f.lim.AllowUnderscores
	if odd && f.lim.IgnoreInvalid {
		return false, true
	}
	return true, seen&nameNonToken == 0
}
