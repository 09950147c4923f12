package request

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
)

// Multipart frames several ranges of one resource as multipart/byteranges
// (RFC 9110, 14.6).
type Multipart struct {
	boundary    [20]byte
	contentType []byte // of each part
	ranges      []Range
	length      int64 // of the whole resource
}

// NewMultipart returns a Multipart for ranges of a resource of the given length. The boundary is twenty random digits,
// so that a file cannot be crafted to contain it.
func NewMultipart(ranges []Range, length int64) *Multipart {
	m := &Multipart{ranges: slices.Clone(ranges), length: length} // lets callers keep ranges on the stack
	n := rand.Uint64()
	for i := len(m.boundary) - 1; i >= 0; i-- {
		m.boundary[i] = byte('0' + n%10)
		n /= 10
	}
	return m
}

// SetMultipartHeader sets Content-Type and Length for a multipart/byteranges response. The content type that the
// filters chose moves to the parts. It does nothing if Multipart is nil.
func (p *Response) SetMultipartHeader() {
	m := p.Multipart
	if m == nil {
		return
	}
	if p.Header.HasUnskipped(HeaderContentType) {
		p.ContentType, _ = p.Header.Get(HeaderContentType)
		p.Header.SkipID(HeaderContentType)
	}
	m.contentType = bytes.Clone(p.ContentType)
	p.ContentType = append([]byte("multipart/byteranges; boundary="), m.boundary[:]...)
	p.Length = m.size()
}

// AppendPartHeader appends the boundary and headers that precede a range.
func (m *Multipart) AppendPartHeader(dst []byte, r Range) []byte {
	dst = append(dst, "\r\n--"...)
	dst = append(dst, m.boundary[:]...)
	if len(m.contentType) > 0 {
		dst = append(dst, "\r\nContent-Type: "...)
		dst = append(dst, m.contentType...)
	}
	dst = append(dst, "\r\nContent-Range: "...)
	dst = AppendContentRange(dst, r, m.length)
	return append(dst, "\r\n\r\n"...)
}

// AppendEnd appends the closing boundary.
func (m *Multipart) AppendEnd(dst []byte) []byte {
	dst = append(dst, "\r\n--"...)
	dst = append(dst, m.boundary[:]...)
	return append(dst, "--\r\n"...)
}

// size returns the length of the whole body.
func (m *Multipart) size() int64 {
	digits := func(n int64) int64 { return int64(len(strconv.AppendInt(make([]byte, 0, 20), n, 10))) }
	partHeader := int64(len(m.AppendPartHeader(nil, Range{0, 1}))) - 2 // minus the two digits of "0-0"
	n := int64(len(m.AppendEnd(nil)))
	for _, r := range m.ranges {
		n += partHeader + digits(r.Start) + digits(r.End-1) + r.Len()
	}
	return n
}
