package http1

import (
	"errors"
	"io"
	"math"

	"github.com/weir-lb/weir/lb/request"
)

// Errors for malformed bodies. The caller adds whether the client or the upstream sent it.
var (
	ErrChunkSize = errors.New("invalid chunk size")
	ErrChunkLine = errors.New("invalid end of a chunk")
	ErrExtension = errors.New("invalid or too long chunk extension")
	ErrTrailer   = errors.New("invalid trailer section")
	ErrTooLarge  = errors.New("too large trailer section")
)

// maxExtensionBytes is how many bytes of chunk extensions are allowed on top of twice the body size. It stops a peer
// from making weir read forever without sending data (RFC 9112, 7.1.1).
const maxExtensionBytes = 16 << 10

// maxChunkSizeDigits limits the length of a chunk size, including leading zeros.
const maxChunkSizeDigits = 16

// chunkState is the state of the chunked decoder.
type chunkState uint8

const (
	chunkSize  chunkState = iota // before the first digit of a size
	chunkDigit                   // after a digit
	chunkBlank                   // in optional white space before ";"
	chunkExt                     // in an extension
	chunkLF                      // after the CR of the size line
	chunkData                    // in data
	chunkCR                      // after data
	chunkEnd                     // after the CR that follows data
	chunkTrailer
)

// A Decoder incrementally removes the framing from a request or response body. It buffers only trailers. The zero value
// represents a complete body; Reset starts a new one.
type Decoder struct {
	framing         request.Framing
	state           chunkState
	done            bool
	digits          uint8 // digits of the chunk size read so far
	remaining       int64 // bytes left in the body or the current chunk
	extensionBudget int64 // bytes of extensions still allowed
	trailers        trailerReader
}

// Reset starts a new body. length is used only with FramingLength. Trailers are limited by lim and stored in trailers,
// if that is not nil.
func (d *Decoder) Reset(f request.Framing, length int64, trailers *request.Header, lim *Limits) {
	d.framing = f
	d.state = chunkSize
	d.remaining, d.digits = 0, 0
	d.extensionBudget = maxExtensionBytes
	d.trailers.reset(trailers, lim)
	d.done = f == request.FramingNone || f == request.FramingLength && length <= 0
	if f == request.FramingLength {
		d.remaining = length
	}
}

// Next decodes src. It returns the next body data, a possibly empty subslice of src, and the number of bytes consumed.
// Call it again with the remainder until src is exhausted or Done returns true. It never consumes bytes past the end of
// the body. Errors are not recoverable.
func (d *Decoder) Next(src []byte) (chunk []byte, used int, err error) {
	switch {
	case d.done:
		return nil, 0, nil
	case d.framing == request.FramingUntilClose:
		return src, len(src), nil
	case d.framing == request.FramingChunked:
		return d.nextChunked(src)
	}
	chunk = d.consumeData(src)
	d.done = d.remaining == 0
	return chunk, len(chunk), nil
}

// Done reports whether the end of the body has been reached.
func (d *Decoder) Done() bool { return d.done }

// Remaining returns the number of bytes left in a body of known length.
func (d *Decoder) Remaining() int64 {
	if d.framing != request.FramingLength {
		return 0
	}
	return d.remaining
}

// Advance accounts for n bytes of a known-length body that bypassed the decoder. n must not exceed Remaining.
func (d *Decoder) Advance(n int64) {
	d.remaining -= n
	d.done = d.remaining <= 0
}

// Close signals that the connection has ended. It returns io.ErrUnexpectedEOF for a truncated body; a close-delimited
// body is complete.
func (d *Decoder) Close() error {
	if d.framing == request.FramingUntilClose {
		d.done = true
	}
	if !d.done {
		return io.ErrUnexpectedEOF
	}
	return nil
}

// consumeData returns the body data at the start of src.
func (d *Decoder) consumeData(src []byte) []byte {
	n := min(int64(len(src)), d.remaining)
	d.remaining -= n
	return src[:n:n]
}

// nextChunked consumes framing until it reaches data or the end of src.
func (d *Decoder) nextChunked(src []byte) (chunk []byte, used int, err error) {
	for used < len(src) && !d.done {
		switch d.state {
		case chunkData:
			chunk = d.consumeData(src[used:])
			d.extensionBudget = min(d.extensionBudget+2*int64(len(chunk)), math.MaxInt32)
			if d.remaining == 0 {
				d.state = chunkCR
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

func (d *Decoder) parseFramingByte(c byte) error {
	switch d.state {
	case chunkSize, chunkDigit:
		return d.parseSizeByte(c)
	case chunkBlank, chunkExt:
		return d.parseExtensionByte(c)
	case chunkCR:
		if c != '\r' {
			return ErrChunkLine
		}
		d.state = chunkEnd
	case chunkEnd:
		if c != '\n' {
			return ErrChunkLine
		}
		d.state = chunkSize
	case chunkLF:
		if c != '\n' {
			return ErrChunkSize
		}
		d.state, d.digits = chunkData, 0
		if d.remaining == 0 {
			d.state = chunkTrailer
		}
	}
	return nil
}

// parseSizeByte parses a digit of the chunk size or the first byte after it (RFC 9112, 7.1). A size that overflows 63
// bits is rejected, not truncated.
func (d *Decoder) parseSizeByte(c byte) error {
	if v, ok := unhex(c); ok {
		if d.remaining > math.MaxInt64>>4 || d.digits == maxChunkSizeDigits {
			return ErrChunkSize
		}
		d.remaining = d.remaining<<4 | int64(v)
		d.digits++
		d.state = chunkDigit
		return nil
	}
	if d.state == chunkSize {
		return ErrChunkSize
	}
	switch c {
	case '\r':
		d.state = chunkLF
	case ' ', '\t':
		d.state = chunkBlank
	case ';':
		d.state = chunkExt
	default:
		return ErrChunkSize
	}
	return nil
}

// parseExtensionByte skips one byte of a chunk extension (RFC 9112, 7.1.1). Control characters are rejected so that all
// parsers agree on where the extension ends.
func (d *Decoder) parseExtensionByte(c byte) error {
	d.extensionBudget--
	switch {
	case d.extensionBudget < 0:
		return ErrExtension
	case c == '\r':
		d.state = chunkLF
	case c == ';':
		d.state = chunkExt
	case d.state == chunkBlank && !isBlank(c):
		return ErrChunkSize
	case c < ' ' && c != '\t' || c == 0x7f:
		return ErrExtension
	}
	return nil
}
