package wire_test

import (
	"io"
	"testing"
)

// All records of a message are sent in one write, and so in one segment.
func TestRecordsSentInOneWrite(t *testing.T) {
	t.Parallel()
	s, far := streamPair(t)
	reader := startTLS(t, s, far)
	for _, size := range []int{1, 1000, 17 << 10} {
		before := tcpInfo(t, far).Data_segs_in
		message := make([]byte, size)
		if n, err := s.Write(message); n != size || err != nil {
			t.Fatalf("%d bytes: %d, %v", size, n, err)
		}
		if _, err := io.ReadFull(reader, message); err != nil {
			t.Fatal(err)
		}
		if n := tcpInfo(t, far).Data_segs_in - before; n != 1 {
			t.Errorf("%d bytes came in %d segments", size, n)
		}
	}
}
