package http2

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// TestHeld: bytes come out as they went in, in whatever parts, and take no more pieces than they need.
func TestHeld(t *testing.T) {
	t.Parallel()
	source := rand.NewChaCha8([32]byte{})
	rng := rand.New(source)
	sizes := []int{1, 100, pieceSize - 1, pieceSize, pieceSize + 1, 2 * pieceSize}
	var h held
	var want bytes.Buffer
	for range 2000 {
		n := sizes[rng.IntN(len(sizes))]
		switch step := rng.IntN(30); {
		case step == 0:
			h.clear()
			want.Reset()
		case step < 10 || h.size == 0:
			p := make([]byte, n)
			source.Read(p)
			h.put(p)
			want.Write(p)
		default:
			n = min(n, len(h.first()))
			if n == 0 || !bytes.Equal(h.first()[:n], want.Next(n)) {
				t.Fatalf("%d other bytes than were put in", n)
			}
			h.drop(n)
		}
		if h.size != want.Len() || len(h.pieces) != (h.from+h.size+pieceSize-1)/pieceSize {
			t.Fatalf("%d bytes in %d pieces, want %d", h.size, len(h.pieces), want.Len())
		}
	}
}
