package httpserver

import (
	"testing"
	"unsafe"
)

// conn is most of an idle connection's memory. One more field would push it into the next size class.
func TestConnStaysSmall(t *testing.T) {
	t.Parallel()
	if got := unsafe.Sizeof(conn{}); got > 384 {
		t.Errorf("conn has %d bytes", got)
	}
}
