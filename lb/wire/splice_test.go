package wire_test

import (
	"io"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

// A head leaves in one segment with a body that is there, and does not wait for one that is not.
func TestHeadOfSplicedBody(t *testing.T) {
	t.Parallel()
	for name, there := range map[string]bool{"there": true, "late": false} {
		t.Run(name, func(t *testing.T) {
			src, feeder := pair(t)
			dst, reader := pair(t)
			feed := func() {
				if _, err := io.WriteString(feeder, "body"); err != nil {
					t.Error(err)
				}
			}
			before, want := segments(t, reader), uint32(1)
			if there {
				feed()
			} else {
				want = 2
				src.OnPause(wire.Now(), 50*time.Millisecond, feed)
			}
			if sent, done := dst.SpliceFrom([]byte("head "), &src.Socket, 4, patience); sent != 5 || done.Moved != 4 {
				t.Errorf("%d, %+v", sent, done)
			}
			got := make([]byte, 9)
			if _, err := io.ReadFull(reader, got); err != nil || string(got) != "head body" {
				t.Fatalf("%q, %v", got, err)
			}
			if n := segments(t, reader) - before; n != want {
				t.Errorf("%d segments came", n)
			}
		})
	}
}
