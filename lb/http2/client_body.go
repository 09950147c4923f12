package http2

import "sync"

// Sizes of response body buffers. A small buffer belongs to its stream; the larger ones are pooled.
const (
	smallBodySize  = 16 << 10
	mediumBodySize = 64 << 10
	largeBodySize  = clientWindow // flow control allows no more
)

var (
	mediumBodyPool = sync.Pool{New: func() any { return new([mediumBodySize]byte) }}
	largeBodyPool  = sync.Pool{New: func() any { return new([largeBodySize]byte) }}
)

// growBodyBuffer returns buf, or a larger pooled copy of it, for appending n more bytes.
func growBodyBuffer(buf []byte, n int) []byte {
	need := len(buf) + n
	var larger []byte
	switch {
	case need <= cap(buf), need <= smallBodySize, need > largeBodySize:
		return buf // append grows it if necessary
	case need <= mediumBodySize:
		larger = mediumBodyPool.Get().(*[mediumBodySize]byte)[:0]
	default:
		larger = largeBodyPool.Get().(*[largeBodySize]byte)[:0]
	}
	larger = append(larger, buf...)
	releaseBodyBuffer(buf)
	return larger
}

// releaseBodyBuffer returns a pooled buffer to its pool. A small buffer is emptied and returned to the caller for
// reuse.
func releaseBodyBuffer(buf []byte) []byte {
	switch cap(buf) {
	case mediumBodySize:
		mediumBodyPool.Put((*[mediumBodySize]byte)(buf[:mediumBodySize]))
	case largeBodySize:
		largeBodyPool.Put((*[largeBodySize]byte)(buf[:largeBodySize]))
	default:
		if cap(buf) <= smallBodySize {
			return buf[:0]
		}
	}
	return nil
}
