package http2

import (
	"slices"
	"sync"
)

// held is what a stream has taken from its upstream and the connection has no
// room for yet. It belongs to the connection's lock.
type held struct {
	pieces []*piece
	from   int // where it begins in the first of them
	size   int
	end    bool // the stream ends behind it
}

// piece is a part of it. One byte more would make it take an eighth more memory.
type piece [pieceSize]byte

const pieceSize = 16 << 10

var heldPieces = sync.Pool{New: func() any { return new(piece) }}

// put takes in a copy of p.
func (h *held) put(p []byte) {
	for len(p) > 0 {
		at := (h.from + h.size) % pieceSize
		if at == 0 {
			h.pieces = append(h.pieces, heldPieces.Get().(*piece))
		}
		n := copy(h.pieces[len(h.pieces)-1][at:], p)
		h.size += n
		p = p[n:]
	}
}

// first returns the bytes that go next.
func (h *held) first() []byte { return h.pieces[0][h.from:min(h.from+h.size, pieceSize)] }

// drop takes n bytes of first away that have gone.
func (h *held) drop(n int) {
	h.from, h.size = h.from+n, h.size-n
	if h.from == pieceSize || h.size == 0 {
		heldPieces.Put(h.pieces[0])
		h.pieces, h.from = slices.Delete(h.pieces, 0, 1), 0
	}
}

// clear forgets everything.
func (h *held) clear() {
	for h.size > 0 {
		h.drop(len(h.first()))
	}
	h.end = false
}
