package connpool

import (
	"io"
	"sync"
	"sync/atomic"
)

const (
	// An upstream response is first read into a small buffer. Long responses switch to a large one, which needs fewer
	// reads.
	smallBufferSize, largeBufferSize = 16 << 10, 128 << 10
	// maxLargeBuffers limits the large buffers in use per upstream. They are held only briefly unless a client is slow;
	// further responses then use small buffers.
	maxLargeBuffers = 32
)

var (
	smallBufferPool = sync.Pool{New: func() any { b := make([]byte, smallBufferSize); return &b }}
	largeBufferPool = sync.Pool{New: func() any { b := make([]byte, largeBufferSize); return &b }}
)

// readBuffer holds a connection's received but unconsumed bytes. It takes pooled memory at the first read and keeps it
// until Free. A plaintext connection holds none while it waits with nothing buffered.
type readBuffer struct {
	buf               *[]byte
	readPos, writePos int

	wantLargeBuffer       bool          // a long response is being read; prefer a large buffer
	largeBuffersInUse     *atomic.Int32 // number of large buffers in use by all connections of the upstream
	countedInLargeBuffers bool          // buf is included in largeBuffersInUse
}

// Buffered returns the unconsumed bytes. They are valid until the next Fill, RoundTrip or Free.
func (b *readBuffer) Buffered() []byte {
	if b.buf == nil {
		return nil
	}
	return (*b.buf)[b.readPos:b.writePos]
}

// Consume drops the first n buffered bytes.
func (b *readBuffer) Consume(n int) {
	b.readPos += n
	if b.readPos == b.writePos {
		b.readPos = 0
		b.writePos = 0
	}
}

// AcquireBuffer implements wire.BufferProvider. It returns empty memory, which b then owns.
func (b *readBuffer) AcquireBuffer() []byte {
	switch {
	case b.buf != nil:
	case b.wantLargeBuffer && b.largeBuffersInUse.Load() < maxLargeBuffers:
		b.largeBuffersInUse.Add(1)
		b.buf = largeBufferPool.Get().(*[]byte)
		b.countedInLargeBuffers = true
	default:
		b.buf = smallBufferPool.Get().(*[]byte)
	}
	return *b.buf
}

// ReleaseBuffer implements wire.BufferProvider.
func (b *readBuffer) ReleaseBuffer() { b.Free() }

// Free returns the memory to its pool and discards any buffered bytes.
func (b *readBuffer) Free() {
	switch {
	case b.buf == nil:
	case len(*b.buf) == smallBufferSize:
		smallBufferPool.Put(b.buf)
	case len(*b.buf) == largeBufferSize:
		largeBufferPool.Put(b.buf)
	}
	if b.countedInLargeBuffers {
		b.largeBuffersInUse.Add(-1)
	}
	b.buf = nil
	b.readPos = 0
	b.writePos = 0
	b.countedInLargeBuffers = false
}

// makeSpace returns free space after the buffered bytes, for reading the rest of an incomplete response header.
func (b *readBuffer) makeSpace() ([]byte, error) {
	switch {
	case b.writePos < len(*b.buf):
	case b.readPos > 0:
		b.writePos = copy(*b.buf, b.Buffered())
		b.readPos = 0
	case len(*b.buf) < largeBufferSize:
		b.moveTo(largeBufferPool.Get().(*[]byte))
	default:
		return nil, io.ErrShortBuffer
	}
	return (*b.buf)[b.writePos:], nil
}

// Grow makes space for a header that does not fit in a large buffer. Buffered bytes are preserved.
func (b *readBuffer) Grow(size int) {
	wide := make([]byte, size)
	b.moveTo(&wide)
}

func (b *readBuffer) moveTo(buf *[]byte) {
	n := copy(*buf, b.Buffered())
	b.Free()
	b.buf = buf
	b.writePos = n
}
