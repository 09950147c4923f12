package http1

import (
	"bytes"

	"github.com/weir-lb/weir/lb/request"
)

// trailerReader collects the trailer section of a chunked body (RFC 9112,
// 7.1.2) and parses it when it is complete.
type trailerReader struct {
	header    *request.Header
	limits    *Limits
	lineStart int // offset of the current line in header.Buf
	done      bool
}

// reset starts a new trailer section, reusing the buffer.
func (t *trailerReader) reset(header *request.Header, lim *Limits) {
	t.header = header
	t.limits = lim
	t.lineStart = 0
	t.done = false
	if t.header == nil {
		t.header = new(request.Header)
	}
	t.header.Reset(t.header.Buf[:0])
}

// next consumes trailer bytes from src and returns how many it used.
func (t *trailerReader) next(src []byte) (used int, err error) {
	if len(t.header.Buf) == 0 && bytes.HasPrefix(src, []byte("\r\n")) { // no trailers: avoid allocating
		t.done = true
		return 2, nil
	}
	for used < len(src) && !t.done {
		line := src[used:]
		if i := bytes.IndexByte(line, '\n'); i >= 0 {
			line = line[:i+1]
		}
		h := t.header
		if t.limits.MaxHeaderSize > 0 && len(h.Buf)+len(line) > t.limits.MaxHeaderSize {
			return used, ErrTrailerTooLarge
		}
		h.Buf = append(h.Buf, line...)
		used += len(line)
		if line[len(line)-1] == '\n' {
			if err := t.endLine(); err != nil {
				return used, err
			}
		}
	}
	return used, nil
}

// endLine handles a complete line. An empty line ends the section.
func (t *trailerReader) endLine() error {
	h := t.header
	line := h.Buf[t.lineStart:]
	t.lineStart = len(h.Buf)
	if len(line) > 2 {
		return nil
	}
	if string(line) != "\r\n" {
		return ErrInvalidTrailer
	}
	fields := headerFieldReader{header: h, limits: t.limits, section: trailerSection}
	switch fields.read() {
	case parseOK:
	case parseLineTooLong, parseHeaderTooLarge, parseTooManyFields:
		return ErrTrailerTooLarge
	default:
		return ErrInvalidTrailer
	}
	for i := range h.Fields {
		h.Fields[i].SkipForwarding = !h.Fields[i].ID.AllowedInTrailer()
	}
	t.done = true
	return nil
}
