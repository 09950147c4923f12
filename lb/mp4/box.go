package mp4

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// box is an MP4 box (atom): a four-character type and a body, which may contain more boxes.
type box struct {
	boxType string
	body    []byte
}

type boxHeader struct {
	boxType          string
	headerSize, size int64 // in bytes; size is that of the whole box, including its header
}

// parseBoxHeader parses the header of a box that must fit into available bytes.
func parseBoxHeader(b []byte, available int64) (h boxHeader, err error) {
	if len(b) < 8 {
		return h, errors.New("mp4 file truncated")
	}
	h = boxHeader{boxType: string(b[4:8]), headerSize: 8, size: int64(binary.BigEndian.Uint32(b))}
	switch {
	case h.size == 0: // size 0 means that the box extends to the end of its container or the file
		h.size = available
	case h.size == 1 && len(b) >= 16:
		h.headerSize = 16
		h.size = int64(binary.BigEndian.Uint64(b[8:]))
	}
	if h.size < h.headerSize {
		return h, fmt.Errorf("mp4 atom is too small:%d", h.size)
	}
	if h.size > available {
		return h, fmt.Errorf("mp4 atom too large:%d", h.size)
	}
	return h, nil
}

// forEachBox calls fn for each box in data. A size of 0 ends the list, as QuickTime writes it.
func forEachBox(data []byte, fn func(box) error) error {
	for len(data) >= 4 && binary.BigEndian.Uint32(data) != 0 {
		h, err := parseBoxHeader(data, int64(len(data)))
		if err != nil {
			return err
		}
		if err := fn(box{h.boxType, data[h.headerSize:h.size]}); err != nil {
			return err
		}
		data = data[h.size:]
	}
	return nil
}

// appendBox appends a box whose contents are appended by body.
func appendBox(dst []byte, name string, body func([]byte) []byte) []byte {
	at := len(dst)
	dst = body(append(append(dst, 0, 0, 0, 0), name...))
	binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at))
	return dst
}

// durationField is the duration field of a box together with the four bytes before it, which hold the timescale in mvhd
// and mdhd.
type durationField []byte

// Number of bytes between a box's timestamps and its duration.
const (
	mvhdBytesBeforeDuration = 4 // mvhd and mdhd have the timescale before the duration
	tkhdBytesBeforeDuration = 8 // tkhd has the track ID and a reserved field before the duration
)

// findDuration locates the duration in an mvhd, tkhd or mdhd box. In version 1 boxes, both timestamps and the duration
// have 64 bits.
func findDuration(body []byte, skip int) (durationField, error) {
	at := 4 + 2*4 + skip
	size := 4
	if len(body) > 0 && body[0] != 0 {
		at = 4 + 2*8 + skip
		size = 8
	}
	if len(body) < at+size {
		return nil, errors.New("mp4 atom too small")
	}
	return body[at-4 : at+size], nil
}

func (l durationField) timescale() uint64 { return uint64(binary.BigEndian.Uint32(l)) }

func (l durationField) value() uint64 {
	if len(l) == 8 {
		return uint64(binary.BigEndian.Uint32(l[4:]))
	}
	return binary.BigEndian.Uint64(l[4:])
}

func (l durationField) set(v uint64) {
	if len(l) == 8 {
		binary.BigEndian.PutUint32(l[4:], uint32(v))
	} else {
		binary.BigEndian.PutUint64(l[4:], v)
	}
}

// parseTable returns the entries, of width bytes each, of a table box whose entry count is at offset skip in body.
func parseTable(body []byte, skip, width int) ([]byte, error) {
	if len(body) >= skip+4 {
		if n := int64(binary.BigEndian.Uint32(body[skip:])) * int64(width); n <= int64(len(body)-skip-4) {
			return body[skip+4:][:n], nil
		}
	}
	return nil, errors.New("mp4 atom too small")
}

// tableEntries returns the entries of a table that parseTable has already validated.
func tableEntries(body []byte, width int) []byte {
	return body[8:][:int(binary.BigEndian.Uint32(body[4:]))*width]
}

// appendTable appends a table box whose entries are width bytes each. It copies the version and flags from old, the
// body of the original box.
func appendTable(dst []byte, name string, old []byte, width int, entries func([]byte) []byte) []byte {
	return appendBox(dst, name, func(b []byte) []byte {
		at := len(b) + 4
		b = entries(append(append(b, old[:4]...), 0, 0, 0, 0))
		binary.BigEndian.PutUint32(b[at:], uint32((len(b)-at-4)/width))
		return b
	})
}
