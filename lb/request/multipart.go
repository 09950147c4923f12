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
	length      int64 // of the resource
}

// NewMultipart begins a reply with several ranges of a resource of that length.
// Its boundary is twenty random digits, so that no file can hold it on purpose.
func NewMultipart(ranges []Range, length int64) *Multipart {
	m := &Multipart{ranges: slices.Clone(ranges), length: length} // those of most callers are on their stacks
	n := rand.Uint64()
	for i := len(m.boundary) - 1; i >= 0; i-- {
		m.boundary[i] = byte('0' + n%10)
		n /= 10
	}
	return m
}

// AnnounceParts makes the head one of several parts, if there are any. They have the
// type that filters have given the reply, which has one of its own.
func (p *Reply) AnnounceParts() {
	m := p.Parts
	if m == nil {
		return
	}
	if p.Head.Kept(FieldContentType) {
		p.ContentType, _ = p.Head.Get(FieldContentType)
		p.Head.SkipAll(FieldContentType)
	}
	m.contentType = bytes.Clone(p.ContentType)
	p.ContentType = append([]byte("multipart/byteranges; boundary="), m.boundary[:]...)
	p.Length = m.size()
}

// AppendPart writes what stands before the bytes of a range.
func (m *Multipart) AppendPart(dst []byte, r Range) []byte {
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

// AppendEnd writes what stands behind the last range.
func (m *Multipart) AppendEnd(dst []byte) []byte {
	dst = append(dst, "\r\n--"...)
	dst = append(dst, m.boundary[:]...)
	return append(dst, "--\r\n"...)
}

// size is the length of the whole body.
func (m *Multipart) size() int64 {
	digits := func(n int64) int64 { return int64(len(strconv.AppendInt(make([]byte, 0, 20), n, 10))) }
	head := int64(len(m.AppendPart(nil, Range{0, 1}))) - 2 // without the two numbers "0"
	n := int64(len(m.AppendEnd(nil)))
	for _, r := range m.ranges {
		n += head + digits(r.Start) + digits(r.End-1) + r.Len()
	}
	return n
}
