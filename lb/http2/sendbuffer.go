package http2

import (
	"slices"
	"sync"
)

// sendBuffer holds response data of one stream that the connection cannot send yet. It is guarded by the connection's
// mutex.
type sendBuffer struct {
	chunks    []*sendChunk
	offset    int // start of the data in the first chunk
	size      int
	endStream bool // send END_STREAM after the data
}

// sendChunk is one block of a sendBuffer. Its size is exactly a size class of Go's allocator; any larger size would be
// rounded up by an eighth.
type sendChunk [sendChunkSize]byte

const sendChunkSize = 16 << 10

var sendChunkPool = sync.Pool{New: func() any { return new(sendChunk) }}

func (h *sendBuffer) write(p []byte) {
	for len(p) > 0 {
		at := (h.offset + h.size) % sendChunkSize
		if at == 0 {
			h.chunks = append(h.chunks, sendChunkPool.Get().(*sendChunk))
		}
		n := copy(h.chunks[len(h.chunks)-1][at:], p)
		h.size += n
		p = p[n:]
	}
}

// peek returns the next contiguous bytes to send.
func (h *sendBuffer) peek() []byte { return h.chunks[0][h.offset:min(h.offset+h.size, sendChunkSize)] }

// discard removes the first n bytes returned by peek.
func (h *sendBuffer) discard(n int) {
	h.offset = h.offset + n
	h.size = h.size - n
	if h.offset == sendChunkSize || h.size == 0 {
		sendChunkPool.Put(h.chunks[0])
		h.chunks = slices.Delete(h.chunks, 0, 1)
		h.offset = 0
	}
}

func (h *sendBuffer) clear() {
	for h.size > 0 {
		h.discard(len(h.peek()))
	}
	h.endStream = false
}
