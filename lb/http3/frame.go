package http3

import (
	"fmt"
	"io"
	"slices"

	"github.com/quic-go/quic-go/quicvarint"
)

// Frame types (RFC 9114, 7.2; RFC 9218, 7.2).
const (
	frameData               = 0x00
	frameHeaders            = 0x01
	frameCancelPush         = 0x03
	frameSettings           = 0x04
	framePushPromise        = 0x05
	frameGoAway             = 0x07
	frameMaxPushID          = 0x0d
	frameReserved           = 0x21 // a reserved frame type that receivers must ignore; sent as a keepalive
	framePriorityUpdate     = 0xf0700
	framePushPriorityUpdate = 0xf0701
)

// isKnownFrame reports whether a frame of this type is an error where it is not expected. That includes the types that
// only HTTP/2 uses. All other types are ignored (RFC 9114, 9).
func isKnownFrame(frameType uint64) bool {
	return frameType <= 0x09 || frameType == frameMaxPushID || frameType == framePriorityUpdate || frameType == framePushPriorityUpdate
}

func appendFrameHeader(dst []byte, frameType uint64, length int) []byte {
	return quicvarint.Append(quicvarint.Append(dst, frameType), uint64(length))
}

// ErrorCode is the reason for resetting a stream or closing a connection.
type ErrorCode uint64

// Error codes (RFC 9114, 8.1; RFC 9204, 6).
const (
	NoError                  ErrorCode = 0x100
	InternalError            ErrorCode = 0x102
	StreamCreationError      ErrorCode = 0x103
	ClosedCriticalStream     ErrorCode = 0x104
	FrameUnexpected          ErrorCode = 0x105
	FrameError               ErrorCode = 0x106
	ExcessiveLoad            ErrorCode = 0x107
	IDError                  ErrorCode = 0x108
	SettingsError            ErrorCode = 0x109
	MissingSettings          ErrorCode = 0x10a
	RequestRejected          ErrorCode = 0x10b
	RequestCancelled         ErrorCode = 0x10c
	RequestIncomplete        ErrorCode = 0x10d
	MessageError             ErrorCode = 0x10e
	QPACKDecompressionFailed ErrorCode = 0x200
	QPACKEncoderStreamError  ErrorCode = 0x201
	QPACKDecoderStreamError  ErrorCode = 0x202
)

// ConnError is a protocol error by the client that ends the whole connection.
type ConnError struct {
	Code   ErrorCode
	Reason string // description for the error log
}

// Error returns the reason and the code.
func (e *ConnError) Error() string {
	return fmt.Sprintf("%s (error code %#x)", e.Reason, uint64(e.Code))
}

// Violation implements multiplex.ProtocolError.
func (e *ConnError) Violation() string { return e.Reason }

// malformedError is a protocol error by the client that affects only one request.
type malformedError string

func (e malformedError) Error() string     { return string(e) }
func (e malformedError) Violation() string { return string(e) }

var errTruncatedFrame = &ConnError{FrameError, "client ended a stream in the middle of a frame"}

func unexpectedFrame(frameType uint64, where string) error {
	return &ConnError{FrameUnexpected, fmt.Sprintf("client sent unexpected frame of type %#x %s", frameType, where)}
}

// frameReader splits a QUIC stream into frames. A call that fails with a timeout can be repeated.
type frameReader struct {
	src       io.Reader
	buf       []byte // received data; its capacity limits each read from src
	pos       int    // offset of the first unconsumed byte in buf
	eof       bool   // src has ended; buf may still hold data
	frameType uint64 // type of the current frame
	remaining uint64 // unconsumed payload bytes of the current frame
}

// reset starts reading from src, with a buffer of at least size bytes.
func (r *frameReader) reset(src io.Reader, size int) {
	*r = frameReader{src: src, buf: slices.Grow(r.buf[:0], size)}
}

func (r *frameReader) buffered() []byte { return r.buf[r.pos:] }

// atEOF reports whether the stream is known to have ended after the last consumed frame. It does not block.
func (r *frameReader) atEOF() bool { return r.eof && r.remaining == 0 && r.pos == len(r.buf) }

// fill reads more data, invalidating earlier results. The buffer grows only when it is full, so a declared frame length
// alone reserves no memory. fill returns errTruncatedFrame if the stream had already ended.
func (r *frameReader) fill() error {
	if r.eof {
		return errTruncatedFrame
	}
	r.buf = slices.Grow(r.buf[:copy(r.buf, r.buffered())], 1)
	r.pos = 0
	n, err := r.src.Read(r.buf[len(r.buf):cap(r.buf)])
	r.buf = r.buf[:len(r.buf)+n]
	r.eof = err == io.EOF
	if r.eof {
		return nil
	}
	return err
}

// next skips the rest of the current frame and reads the header of the following one. It returns io.EOF if the stream
// ends between frames.
func (r *frameReader) next() error {
	for r.remaining > 0 {
		if _, err := r.chunk(); err != nil {
			return err
		}
	}
	for !r.atEOF() {
		if frameType, length, n := parseVarintPair(r.buffered()); n > 0 {
			r.frameType = frameType
			r.remaining = length
			r.pos += n
			return nil
		}
		if err := r.fill(); err != nil {
			return err
		}
	}
	return io.EOF
}

// parseVarintPair parses two variable-length integers and returns their total size, or 0 if p is too short.
func parseVarintPair(p []byte) (first, second uint64, size int) {
	first, n, err := quicvarint.Parse(p)
	if err != nil {
		return 0, 0, 0
	}
	second, m, err := quicvarint.Parse(p[n:])
	if err != nil {
		return 0, 0, 0
	}
	return first, second, n + m
}

// chunk consumes at least one byte of the current payload, which must not be exhausted.
func (r *frameReader) chunk() ([]byte, error) { return r.consume(1) }

// payload consumes the whole payload. The caller must have checked its length.
func (r *frameReader) payload() ([]byte, error) { return r.consume(int(r.remaining)) }

// consume waits for atLeast bytes and returns the buffered part of the payload, which is valid until the next call.
func (r *frameReader) consume(atLeast int) ([]byte, error) {
	for len(r.buffered()) < atLeast {
		if err := r.fill(); err != nil {
			return nil, err
		}
	}
	p := r.buffered()
	p = p[:min(uint64(len(p)), r.remaining)]
	r.pos += len(p)
	r.remaining -= uint64(len(p))
	return p, nil
}

// ReadByte implements io.ByteReader, for the parts of a stream that are not framed.
func (r *frameReader) ReadByte() (byte, error) {
	for r.pos == len(r.buf) {
		if r.eof {
			return 0, io.EOF
		}
		if err := r.fill(); err != nil {
			return 0, err
		}
	}
	r.pos++
	return r.buf[r.pos-1], nil
}
