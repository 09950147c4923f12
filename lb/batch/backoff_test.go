package batch

import (
	"slices"
	"testing"
)

// TestBackoff: who finds few others asks ever more seldom, and each time again once there were enough.
func TestBackoff(t *testing.T) {
	t.Parallel()
	var b Backoff
	var skipped []int
	for _, found := range []int{1, 1, minBatch - 1, 1, 1, 1, 1, 1, 1, 1, minBatch, 1} {
		b.Note(found)
		n := 0
		for !b.Try() {
			n++
		}
		skipped = append(skipped, n)
	}
	if want := []int{1, 3, 7, 15, 31, 63, 127, 255, 256, 256, 0, 1}; !slices.Equal(skipped, want) {
		t.Errorf("%v, want %v", skipped, want)
	}
}
