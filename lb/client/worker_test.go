package client

import (
	"testing"
	"unsafe"
)

//go:noinline
func useStack(i int) byte {
	var frame [3 << 10]byte
	frame[i] = 1
	return frame[len(frame)-1-i]
}

// The compiler must not drop the unused frame of growStack.
func TestGrownStackDoesNotMoveAgain(t *testing.T) {
	t.Parallel()
	const attempts = 10 // the garbage collector may move a stack too
	moved := make(chan bool)
	for range attempts {
		go func() {
			var local byte
			growStack(false)
			before := uintptr(unsafe.Pointer(&local))
			useStack(1)
			moved <- before != uintptr(unsafe.Pointer(&local))
		}()
		if !<-moved {
			return
		}
	}
	t.Error("the stack grew again after growStack")
}
