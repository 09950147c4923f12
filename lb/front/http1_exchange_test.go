package front

import "testing"

// A body that arrives in small chunks does not accumulate in the input buffer.
func TestInputDoesNotGrowWithBody(t *testing.T) {
	t.Parallel()
	for _, head := range []int{100, inputBufferSize - 100} {
		x := newHTTP1Exchange()
		x.r.Header.Buf, x.pos, x.end = x.in[:head], head, head
		for range 1000 {
			room := x.bodyReadSpace()
			x.end += min(len(room), 1448)
			x.pos = x.end
		}
		if len(x.in) > 2*inputBufferSize {
			t.Errorf("behind a head of %d bytes the input has grown to %d", head, len(x.in))
		}
	}
}
