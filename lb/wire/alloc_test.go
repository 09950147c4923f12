//go:build !race

// Under the race detector sync.Pool drops items, so everything allocates.

package wire_test

import (
	"io"
	"testing"
)

// A TLS message does not allocate, whether it takes one record or several.
func TestRecordsAllocateNothing(t *testing.T) {
	s, far := streamPair(t)
	startTLS(t, s, far)
	go func() { _, _ = io.Copy(io.Discard, far) }()
	for _, size := range []int{1000, 20 << 10} {
		message := make([]byte, size)
		allocs := testing.AllocsPerRun(100, func() {
			if _, err := s.Write(message); err != nil {
				t.Fatal(err)
			}
		})
		if allocs > 0 {
			t.Errorf("%d bytes: %v allocations", size, allocs)
		}
	}
}
