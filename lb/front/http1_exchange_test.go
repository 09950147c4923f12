package front

import "testing"

// A body that comes in small pieces passes through the input; it does not pile up there.
func TestInputDoesNotGrowWithBody(t *testing.T) {
	t.Parallel()
	for _, head := range []int{100, inputSize - 100} {
		x := newHTTP1Exchange()
		x.r.Head.Buf, x.pos, x.end = x.in[:head], head, head
		for range 1000 {
			room := x.bodyRoom()
			x.end += min(len(room), 1448)
			x.pos = x.end
		}
		if len(x.in) > 2*inputSize {
			t.Errorf("behind a head of %d bytes the input has grown to %d", head, len(x.in))
		}
	}
}
