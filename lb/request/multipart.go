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
	boundary        [20]byte
	partContentType []byte
	ranges          []Range
	resourceLength  int64
}

// NewMultipart returns a Multipart for ranges of a resource of the given length. The boundary is twenty random digits,
// so that a file cannot be crafted to contain it.
func NewMultipart(ranges []Range, length int64) *Multipart {
	m := &Multipart{ranges: slices.Clone(ranges), resourceLength: length} // Copy ranges so that the caller's slice does not escape to the heap.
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
	if p.Header.WillForward(HeaderContentType) {
		p.ContentType, _ = p.Header.Get(HeaderContentType)
		p.Header.SkipForwarding(HeaderContentType)
	}
	m.partContentType = bytes.Clone(p.ContentType)
	p.ContentType = append([]byte("multipart/byteranges; boundary="), m.boundary[:]...)
	p.Length = m.bodyLength()
}

// AppendPartHeader appends the boundary and headers that precede a range.
func (m *Multipart) AppendPartHeader(dst []byte, r Range) []byte {
	dst = append(dst, "\r\n--"...)
	dst = append(dst, m.boundary[:]...)
	if len(m.partContentType) > 0 {
		dst = append(dst, "\r\nContent-Type: "...)
		dst = append(dst, m.partContentType...)
	}
	dst = append(dst, "\r\nContent-Range: "...)
	dst = AppendContentRange(dst, r, m.resourceLength)
	return append(dst, "\r\n\r\n"...)
}

// AppendEnd appends the closing boundary.
func (m *Multipart) AppendEnd(dst []byte) []byte {
	dst = append(dst, "\r\n--"...)
	dst = append(dst, m.boundary[:]...)
	return append(dst, "--\r\n"...)
}

// bodyLength returns the length of the whole body.
func (m *Multipart) bodyLength() int64 {
	digits := func(n int64) int64 { return int64(len(strconv.AppendInt(make([]byte, 0, 20), n, 10))) }
	// Subtract the two digits of the sample range "0-0"; each part's real digits are added below.
	partHeader := int64(len(m.AppendPartHeader(nil, Range{0, 1}))) - 2
	n := int64(len(m.AppendEnd(nil)))
	for _, r := range m.ranges {
		n += partHeader + digits(r.Start) + digits(r.End-1) + r.Len()
	}
	return n
}
