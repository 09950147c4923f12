package httpserver

import "testing"

// A body that arrives in small chunks does not accumulate in the input buffer.
func TestInputDoesNotGrowWithBody(t *testing.T) {
	t.Parallel()
	for _, head := range []int{100, inputBufferSize - 100} {
		x := newHTTP1Exchange()
		if head >= len(x.in) {
			x.resizeInput(inputBufferSize)
		}
		x.headerEnd = head
		x.readPos = head
		x.inputEnd = head
		for range 1000 {
			space := x.bodyReadSpace()
			x.inputEnd += min(len(space), 1448)
			x.readPos = x.inputEnd
		}
		if len(x.in) > 2*inputBufferSize {
			t.Errorf("after %d bytes of headers the input buffer has grown to %d", head, len(x.in))
		}
	}
}
