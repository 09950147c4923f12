package gossip

import (
	"encoding/binary"
	"errors"
)

// errMalformed is returned by all decoders in this package for invalid input.
var errMalformed = errors.New("malformed message")

// reader decodes a message. After one read fails, all later reads fail too; finish reports the error.
type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) next(n int) []byte {
	if r.failed || n > len(r.rest) {
		r.failed = true
		return nil
	}
	part := r.rest[:n]
	r.rest = r.rest[n:]
	return part
}

func (r *reader) byte() byte {
	if part := r.next(1); part != nil {
		return part[0]
	}
	return 0
}

func (r *reader) uint64() uint64 {
	if part := r.next(8); part != nil {
		return binary.BigEndian.Uint64(part)
	}
	return 0
}

func (r *reader) uvarint() uint64 {
	n, size := binary.Uvarint(r.rest)
	if r.failed || size <= 0 {
		r.failed = true
		return 0
	}
	r.rest = r.rest[size:]
	return n
}

func (r *reader) id() (id nodeID) {
	copy(id[:], r.next(len(id)))
	return id
}

// text reads a string with a one-byte length prefix.
func (r *reader) text() string { return string(r.next(int(r.byte()))) }

// more reports whether unread bytes remain.
func (r *reader) more() bool { return !r.failed && len(r.rest) > 0 }

// finish returns an error if a read failed or bytes remain.
func (r *reader) finish() error {
	if r.failed || len(r.rest) > 0 {
		return errMalformed
	}
	return nil
}

// appendText appends a string in the format of reader.text, truncated to 255 bytes.
func appendText(b []byte, text string) []byte {
	text = text[:min(len(text), 255)]
	return append(append(b, byte(len(text))), text...)
}
