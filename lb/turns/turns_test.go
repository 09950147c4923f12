package turns

import (
	"runtime"
	"testing"
	"time"
)

const patience = 30 * time.Second

// There are as many turns as processors; one that has ended is free again, and after Close all are.
func TestTurns(t *testing.T) {
	t.Parallel()
	turns, err := New()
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
			if waits(patience) {
				t.Fatal("a turn is missing")
			}
		}
		for range runtime.GOMAXPROCS(0) {
			turns.Take()
		}
		if !waits(10 * time.Millisecond) {
			t.Fatal("there is a turn too many")
		}
		for range runtime.GOMAXPROCS(0) {
			turns.End()
		}
	}
	if err := turns.Close(); err != nil {
		t.Error(err)
	}
	for range 2 * runtime.GOMAXPROCS(0) {
		if waits(patience) {
			t.Fatal("no turn after the end")
		}
	}
}
