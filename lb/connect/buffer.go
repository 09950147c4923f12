package connect

import (
	"io"
	"sync"
	"sync/atomic"
)

const (
	// small is the size of the buffer that an exchange starts with, large that for long replies, of which it makes few reads.
	small, large = 16 << 10, 128 << 10
	// mostLarge is how many large buffers the replies of one upstream have at a time. They have one for a moment only, unless
	// their client makes them wait; then further replies do with small ones.
	mostLarge = 32
)

var (
	smallBuffers = sync.Pool{New: func() any { b := make([]byte, small); return &b }}
	largeBuffers = sync.Pool{New: func() any { b := make([]byte, large); return &b }}
)

// buffer is what a connection has received and nobody has consumed yet. It has memory from a read until Free, and a plain
// connection none while it waits with nothing buffered.
type buffer struct {
	buf  *[]byte
	r, w int

	long    bool          // a long reply is read: Lend tries for a large buffer
	larges  *atomic.Int32 // counts those that the upstream's connections have
	counted bool          // buf is counted there
}

// Buffered returns the bytes received and not yet consumed. They are void after the next Fill, RoundTrip or Free.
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

// Lend implements wire.Lender: it returns empty memory, which the buffer has from now on.
func (b *buffer) Lend() []byte {
	switch {
	case b.buf != nil:
	case b.long && b.larges.Load() < mostLarge:
		b.larges.Add(1)
		b.buf, b.counted = largeBuffers.Get().(*[]byte), true
	default:
		b.buf = smallBuffers.Get().(*[]byte)
	}
	return *b.buf
}

// Reclaim implements wire.Lender.
func (b *buffer) Reclaim() { b.Free() }

// Free gives the memory back; what it held is lost.
func (b *buffer) Free() {
	switch {
	case b.buf == nil:
	case len(*b.buf) == small:
		smallBuffers.Put(b.buf)
	case len(*b.buf) == large:
		largeBuffers.Put(b.buf)
	}
	if b.counted {
		b.larges.Add(-1)
	}
	b.buf, b.r, b.w, b.counted = nil, 0, 0, false
}

// room makes space behind bytes that are buffered, which are the beginning of a head.
func (b *buffer) room() ([]byte, error) {
	switch {
	case b.w < len(*b.buf):
	case b.r > 0:
		b.r, b.w = 0, copy(*b.buf, b.Buffered())
	case len(*b.buf) < large:
		b.moveTo(largeBuffers.Get().(*[]byte))
	default:
		return nil, io.ErrShortBuffer
	}
	return (*b.buf)[b.w:], nil
}

// Widen makes room for a head that a large buffer does not hold; what is buffered stays.
func (b *buffer) Widen(size int) {
	wide := make([]byte, size)
	b.moveTo(&wide)
}

func (b *buffer) moveTo(buf *[]byte) {
	n := copy(*buf, b.Buffered())
	b.Free()
	b.buf, b.w = buf, n
}
