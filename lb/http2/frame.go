package http2

import (
	"bytes"
	"encoding/binary"
)

// FrameType is the kind of a frame (RFC 9113, 6).
type FrameType uint8

// The frame types. Unknown types are ignored (RFC 9113, 5.5).
const (
	FrameData           FrameType = 0x0
	FrameHeaders        FrameType = 0x1
	FramePriority       FrameType = 0x2
	FrameRSTStream      FrameType = 0x3
	FrameSettings       FrameType = 0x4
	FramePushPromise    FrameType = 0x5
	FramePing           FrameType = 0x6
	FrameGoAway         FrameType = 0x7
	FrameWindowUpdate   FrameType = 0x8
	FrameContinuation   FrameType = 0x9
	FramePriorityUpdate FrameType = 0x10 // RFC 9218, 7
)

// Frame flags. The meaning of a bit depends on the frame type.
const (
	FlagAck        uint8 = 0x1 // valid on SETTINGS and PING frames
	FlagEndStream  uint8 = 0x1 // valid on DATA and HEADERS frames
	FlagEndHeaders uint8 = 0x4 // valid on HEADERS and CONTINUATION frames
	FlagPadded     uint8 = 0x8 // valid on DATA and HEADERS frames
	FlagPriority   uint8 = 0x20
)

// Preface is the client connection preface (RFC 9113, 3.4).
const Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

const (
	// FrameHeaderSize is the size of a frame header in bytes.
	FrameHeaderSize = 9
	// DefaultFrameSize is the largest payload that every peer must accept.
	DefaultFrameSize = 16384

	maxFrameSize = 1<<24 - 1
	maxStreamID  = 1<<31 - 1
)

// FrameHeader is the fixed header of a frame (RFC 9113, 4.1).
type FrameHeader struct {
	Length int // payload length in bytes
	Type   FrameType
	Flags  uint8
	Stream uint32
}

// Has reports whether flag is set.
func (h *FrameHeader) Has(flag uint8) bool { return h.Flags&flag != 0 }

// parseFrameHeader parses the start of p, which must hold a full frame header.
func parseFrameHeader(p []byte) FrameHeader {
	return FrameHeader{
		Length: int(p[0])<<16 | int(p[1])<<8 | int(p[2]),
		Type:   FrameType(p[3]),
		Flags:  p[4],
		Stream: binary.BigEndian.Uint32(p[5:]) & maxStreamID,
	}
}

// AppendFrameHeader appends a frame header.
func AppendFrameHeader(dst []byte, h FrameHeader) []byte {
	dst = append(dst, byte(h.Length>>16), byte(h.Length>>8), byte(h.Length), byte(h.Type), h.Flags)
	return binary.BigEndian.AppendUint32(dst, h.Stream)
}

// AppendPing appends a PING (RFC 9113, 6.7).
func AppendPing(dst []byte, data [8]byte, ack bool) []byte {
	h := FrameHeader{Length: 8, Type: FramePing}
	if ack {
		h.Flags = FlagAck
	}
	return append(AppendFrameHeader(dst, h), data[:]...)
}

// AppendGoAway appends a GOAWAY frame (RFC 9113, 6.8). last is the highest stream ID that was or may be processed.
func AppendGoAway(dst []byte, last uint32, code ErrorCode) []byte {
	dst = AppendFrameHeader(dst, FrameHeader{Length: 8, Type: FrameGoAway})
	dst = binary.BigEndian.AppendUint32(dst, last)
	return binary.BigEndian.AppendUint32(dst, uint32(code))
}

// AppendRSTStream appends a RST_STREAM (RFC 9113, 6.4).
func AppendRSTStream(dst []byte, stream uint32, code ErrorCode) []byte {
	dst = AppendFrameHeader(dst, FrameHeader{Length: 4, Type: FrameRSTStream, Stream: stream})
	return binary.BigEndian.AppendUint32(dst, uint32(code))
}

// AppendWindowUpdate appends a WINDOW_UPDATE (RFC 9113, 6.9); stream 0 is the
// connection.
func AppendWindowUpdate(dst []byte, stream uint32, n int32) []byte {
	dst = AppendFrameHeader(dst, FrameHeader{Length: 4, Type: FrameWindowUpdate, Stream: stream})
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}

// parseDataFrame returns the payload of a DATA frame without padding.
func parseDataFrame(h *FrameHeader, p []byte) ([]byte, error) {
	if !h.Has(FlagPadded) {
		return p, nil
	}
	if len(p) == 0 || int(p[0]) >= len(p) {
		return nil, connError(ProtocolError, "DATA frame with invalid padding")
	}
	return p[1 : len(p)-int(p[0])], nil
}

// parseHeadersFrame returns the header block fragment of a HEADERS frame and its stream dependency, or 0 for none (RFC
// 9113, 6.2).
func parseHeadersFrame(h *FrameHeader, p []byte) (block []byte, parent uint32, err error) {
	padding := 0
	if h.Has(FlagPadded) {
		if len(p) == 0 {
			return nil, 0, connError(FrameSizeError, "HEADERS frame too short for its padding")
		}
		padding = int(p[0])
		p = p[1:]
	}
	if h.Has(FlagPriority) {
		if len(p) < 5 {
			return nil, 0, connError(FrameSizeError, "HEADERS frame too short for its priority")
		}
		parent = binary.BigEndian.Uint32(p) & maxStreamID
		p = p[5:]
	}
	if padding > len(p) {
		return nil, 0, connError(ProtocolError, "HEADERS frame with invalid padding")
	}
	return p[:len(p)-padding], parent, nil
}

// wrapHeaderBlockInFrames fills in the frame header that is reserved at dst[at:], before a header block. It splits a block
// larger than maxSize into HEADERS and CONTINUATION frames.
func wrapHeaderBlockInFrames(dst []byte, at int, stream uint32, endStream bool, maxSize int) []byte {
	h := FrameHeader{Length: len(dst) - at - FrameHeaderSize, Type: FrameHeaders, Stream: stream}
	if endStream {
		h.Flags = FlagEndStream
	}
	if h.Length <= maxSize {
		h.Flags |= FlagEndHeaders
		AppendFrameHeader(dst[:at], h)
		return dst
	}
	block := bytes.Clone(dst[at+FrameHeaderSize:])
	for dst = dst[:at]; len(block) > 0; block = block[h.Length:] {
		h.Length = min(len(block), maxSize)
		if h.Length == len(block) {
			h.Flags |= FlagEndHeaders
		}
		dst = append(AppendFrameHeader(dst, h), block[:h.Length]...)
		h.Type = FrameContinuation
		h.Flags = 0
	}
	return dst
}
