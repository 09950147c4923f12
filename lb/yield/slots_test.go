package yield

import (
	"runtime"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
)

const timeout = 30 * time.Second

// There are GOMAXPROCS slots. A released slot can be acquired again, and nothing blocks after Close.
func TestSlots(t *testing.T) {
	t.Parallel()
	turns, err := New(host.Host{})
	if err != nil {
		t.Fatal(err)
	}
	waits := func(within time.Duration) bool {
		began := time.Now()
		turns.Yield(within)
		return time.Since(began) >= within
	}
	for range 3 {
		for range 2 * runtime.GOMAXPROCS(0) {
			if waits(timeout) {
				t.Fatal("no slot is free, want one")
			}
		}
		for range runtime.GOMAXPROCS(0) {
			turns.Acquire()
		}
		if !waits(10 * time.Millisecond) {
			t.Fatal("acquired a slot beyond the limit")
		}
		for range runtime.GOMAXPROCS(0) {
			turns.Release()
		}
	}
	if err := turns.Close(); err != nil {
		t.Error(err)
	}
	for range 2 * runtime.GOMAXPROCS(0) {
		if waits(timeout) {
			t.Fatal("acquiring a slot blocks after shutdown")
		}
	}
}
