//go:build !race

// The race detector makes pools forget, and so everything allocate.

package wire_test

import (
	"io"
	"testing"
)

// A message over TLS allocates nothing, whether it is one record or more.
func TestRecordsAllocateNothing(t *testing.T) {
	s, far := pair(t)
	secure(t, s, far)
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
