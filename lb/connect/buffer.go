package connect

import (
	"io"
	"sync"
	"sync/atomic"
)

const (
	// An exchange starts with a small buffer. Long responses use a large one, which needs fewer reads.
	smallBufferSize, largeBufferSize = 16 << 10, 128 << 10
	// maxLargeBuffers limits the large buffers in use per upstream. They are held only briefly unless a client is slow;
	// further responses then use small buffers.
	maxLargeBuffers = 32
)

var (
	smallBuffers = sync.Pool{New: func() any { b := make([]byte, smallBufferSize); return &b }}
	largeBuffers = sync.Pool{New: func() any { b := make([]byte, largeBufferSize); return &b }}
)

// buffer holds a connection's received but unconsumed bytes. It has memory from a read until Free. A plaintext
// connection holds none while it waits with nothing buffered.
type buffer struct {
	buf  *[]byte
	r, w int

	wantLarge  bool          // a long response is being read; prefer a large buffer
	largeCount *atomic.Int32 // the upstream's count of large buffers
	counted    bool          // buf is included in largeCount
}

// Buffered returns the unconsumed bytes. They are valid until the next Fill, RoundTrip or Free.
func (b *buffer) Buffered() []byte {
	if b.buf == nil {
		return nil
	}
	return (*b.buf)[b.r:b.w]
}

// Consume drops the first n buffered bytes.
func (b *buffer) Consume(n int) {
	b.r += n
	if b.r == b.w {
		b.r, b.w = 0, 0
	}
}

// AcquireBuffer implements wire.BufferProvider. It returns empty memory, which b then owns.
func (b *buffer) AcquireBuffer() []byte {
	switch {
	case b.buf != nil:
	case b.wantLarge && b.largeCount.Load() < maxLargeBuffers:
		b.largeCount.Add(1)
		b.buf, b.counted = largeBuffers.Get().(*[]byte), true
	default:
		b.buf = smallBuffers.Get().(*[]byte)
	}
	return *b.buf
}

// ReleaseBuffer implements wire.BufferProvider.
func (b *buffer) ReleaseBuffer() { b.Free() }

// Free returns the memory to its pool and discards any buffered bytes.
func (b *buffer) Free() {
	switch {
	case b.buf == nil:
	case len(*b.buf) == smallBufferSize:
		smallBuffers.Put(b.buf)
	case len(*b.buf) == largeBufferSize:
		largeBuffers.Put(b.buf)
	}
	if b.counted {
		b.largeCount.Add(-1)
	}
	b.buf, b.r, b.w, b.counted = nil, 0, 0, false
}

// makeSpace returns free space after the buffered bytes, which are an incomplete header.
func (b *buffer) makeSpace() ([]byte, error) {
	switch {
	case b.w < len(*b.buf):
	case b.r > 0:
		b.r, b.w = 0, copy(*b.buf, b.Buffered())
	case len(*b.buf) < largeBufferSize:
		b.moveTo(largeBuffers.Get().(*[]byte))
	default:
		return nil, io.ErrShortBuffer
	}
	return (*b.buf)[b.w:], nil
}

// Grow makes space for a header that does not fit in a large buffer. Buffered bytes are preserved.
func (b *buffer) Grow(size int) {
	wide := make([]byte, size)
	b.moveTo(&wide)
}

func (b *buffer) moveTo(buf *[]byte) {
	n := copy(*buf, b.Buffered())
	b.Free()
	b.buf, b.w = buf, n
}
