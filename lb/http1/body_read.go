package http1

import (
	"errors"
	"io"
	"math"

	"github.com/weir-lb/weir/lb/request"
)

// Errors for malformed bodies. The caller adds whether the client or the upstream sent it.
var (
	ErrInvalidChunkSize = errors.New("invalid chunk size")
	ErrChunkTerminator  = errors.New("invalid chunk terminator")
	ErrChunkExtension   = errors.New("invalid or too long chunk extension")
	ErrInvalidTrailer   = errors.New("invalid trailer section")
	ErrTrailerTooLarge  = errors.New("trailer section too large")
)

// maxExtensionBytes is how many bytes of chunk extensions are allowed on top of twice the body size. It stops a peer
// from making weir read forever without sending data (RFC 9112, 7.1.1).
const maxExtensionBytes = 16 << 10

// maxChunkSizeDigits limits the length of a chunk size, including leading zeros.
const maxChunkSizeDigits = 16

// chunkState is the state of the chunked decoder.
type chunkState uint8

const (
	chunkSizeStart       chunkState = iota // expecting the first digit of a chunk size
	chunkSizeDigits                        // at least one digit of the chunk size has been read
	chunkBeforeExtension                   // skipping optional white space before ";"
	chunkExtension
	chunkSizeLF // expecting the LF that ends the size line
	chunkData
	chunkDataCR // expecting the CR after the chunk data
	chunkDataLF // expecting the LF after the chunk data
	chunkTrailer
)

// A BodyDecoder incrementally removes the framing from a request or response body. It buffers only trailers. The zero
// value represents a complete body; Reset starts a new one.
type BodyDecoder struct {
	framing                 request.Framing
	chunkState              chunkState
	done                    bool
	sizeDigits              uint8 // digits of the chunk size read so far
	bytesRemaining          int64 // bytes left in the body or the current chunk
	chunkExtensionBytesLeft int64 // bytes of extensions still allowed
	trailers                trailerReader
}

// Reset starts a new body. length is used only with FramingLength. trailers and lim are used only with FramingChunked: the
// body's trailers are limited by lim and replace the fields of trailers, if that is not nil.
func (d *BodyDecoder) Reset(f request.Framing, length int64, trailers *request.Header, lim *Limits) {
	d.framing = f
	d.bytesRemaining = 0
	d.done = f == request.FramingNone || (f == request.FramingLength && length <= 0)
	switch f {
	case request.FramingLength:
		d.bytesRemaining = length
	case request.FramingChunked:
		d.chunkState = chunkSizeStart
		d.sizeDigits = 0
		d.chunkExtensionBytesLeft = maxExtensionBytes
		d.trailers.reset(trailers, lim)
	}
}

// Next decodes src. It returns the next body data, a possibly empty subslice of src, and the number of bytes consumed.
// Call it again with the remainder until src is exhausted or Done returns true. It never consumes bytes past the end of
// the body. Errors are not recoverable.
func (d *BodyDecoder) Next(src []byte) (chunk []byte, used int, err error) {
	switch {
	case d.done:
		return nil, 0, nil
	case d.framing == request.FramingUntilClose:
		return src, len(src), nil
	case d.framing == request.FramingChunked:
		return d.nextChunked(src)
	}
	chunk = d.consumeData(src)
	d.done = d.bytesRemaining == 0
	return chunk, len(chunk), nil
}

// Done reports whether the end of the body has been reached.
func (d *BodyDecoder) Done() bool { return d.done }

// Remaining returns the number of bytes left in a body of known length.
func (d *BodyDecoder) Remaining() int64 {
	if d.framing != request.FramingLength {
		return 0
	}
	return d.bytesRemaining
}

// SkipBytes accounts for n bytes of a known-length body that bypassed the decoder. n must not exceed Remaining.
func (d *BodyDecoder) SkipBytes(n int64) {
	d.bytesRemaining -= n
	d.done = d.bytesRemaining <= 0
}

// Close signals that the connection has ended. It returns io.ErrUnexpectedEOF for a truncated body; a close-delimited
// body is complete.
func (d *BodyDecoder) Close() error {
	if d.framing == request.FramingUntilClose {
		d.done = true
	}
	if !d.done {
		return io.ErrUnexpectedEOF
	}
	return nil
}

// consumeData returns the body data at the start of src.
func (d *BodyDecoder) consumeData(src []byte) []byte {
	n := min(int64(len(src)), d.bytesRemaining)
	d.bytesRemaining -= n
	return src[:n:n]
}

// nextChunked consumes framing until it reaches data or the end of src.
func (d *BodyDecoder) nextChunked(src []byte) (chunk []byte, used int, err error) {
	for used < len(src) && !d.done {
		switch d.chunkState {
		case chunkData:
			chunk = d.consumeData(src[used:])
			d.chunkExtensionBytesLeft = min(d.chunkExtensionBytesLeft+2*int64(len(chunk)), math.MaxInt32)
			if d.bytesRemaining == 0 {
				d.chunkState = chunkDataCR
			}
			return chunk, used + len(chunk), nil
		case chunkTrailer:
			n, err := d.trailers.next(src[used:])
			if err != nil {
				return nil, used, err
			}
			used += n
			d.done = d.trailers.done
		default:
			if err := d.parseFramingByte(src[used]); err != nil {
				return nil, used, err
			}
			used++
		}
	}
	return nil, used, nil
}

func (d *BodyDecoder) parseFramingByte(c byte) error {
	switch d.chunkState {
	case chunkSizeStart, chunkSizeDigits:
		return d.parseSizeByte(c)
	case chunkBeforeExtension, chunkExtension:
		return d.parseExtensionByte(c)
	case chunkDataCR:
		if c != '\r' {
			return ErrChunkTerminator
		}
		d.chunkState = chunkDataLF
	case chunkDataLF:
		if c != '\n' {
			return ErrChunkTerminator
		}
		d.chunkState = chunkSizeStart
	case chunkSizeLF:
		if c != '\n' {
			return ErrInvalidChunkSize
		}
		d.chunkState = chunkData
		d.sizeDigits = 0
		if d.bytesRemaining == 0 {
			d.chunkState = chunkTrailer
		}
	}
	return nil
}

// parseSizeByte parses a digit of the chunk size or the first byte after it (RFC 9112, 7.1). A size that overflows 63
// bits is rejected, not truncated.
func (d *BodyDecoder) parseSizeByte(c byte) error {
	if v, ok := request.Unhex(c); ok {
		if d.bytesRemaining > math.MaxInt64>>4 || d.sizeDigits == maxChunkSizeDigits {
			return ErrInvalidChunkSize
		}
		d.bytesRemaining = d.bytesRemaining<<4 | int64(v)
		d.sizeDigits++
		d.chunkState = chunkSizeDigits
		return nil
	}
	if d.chunkState == chunkSizeStart {
		return ErrInvalidChunkSize
	}
	switch c {
	case '\r':
		d.chunkState = chunkSizeLF
	case ' ', '\t':
		d.chunkState = chunkBeforeExtension
	case ';':
		d.chunkState = chunkExtension
	default:
		return ErrInvalidChunkSize
	}
	return nil
}

// parseExtensionByte skips one byte of a chunk extension (RFC 9112, 7.1.1). Control characters are rejected so that all
// parsers agree on where the extension ends.
func (d *BodyDecoder) parseExtensionByte(c byte) error {
	d.chunkExtensionBytesLeft--
	switch {
	case d.chunkExtensionBytesLeft < 0:
		return ErrChunkExtension
	case c == '\r':
		d.chunkState = chunkSizeLF
	case c == ';':
		d.chunkState = chunkExtension
	case d.chunkState == chunkBeforeExtension && !isBlank(c):
		return ErrInvalidChunkSize
	case (c < ' ' && c != '\t') || c == 0x7f:
		return ErrChunkExtension
	}
	return nil
}
