package wire_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"testing"
	"unsafe"

	"github.com/weir-lb/weir/lb/wire"
)

const goingAwayFrame = "\x88\x02\x03\xe9"

func TestCloseWebSocketBeforeStart(t *testing.T) {
	t.Parallel()
	x, farClient, _ := newTestRelay(t)
	x.TrackWebSocket()
	x.CloseWebSocket()
	if err := x.Start(); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(goingAwayFrame))
	if _, err := io.ReadFull(farClient, got); err != nil || string(got) != goingAwayFrame {
		t.Errorf("%q, %v", got, err)
	}
}

// The server sends without a pause, so the close meets data in the pipe or in the buffer.
func TestCloseBusyWebSocket(t *testing.T) {
	t.Parallel()
	for _, size := range []int{200, 20_000, 300_000} {
		frame := append(binary.BigEndian.AppendUint64([]byte("\x82\x7f"), uint64(size)), bytes.Repeat([]byte{0x81}, size)...)
		x, farClient, farServer := newTestRelay(t)
		x.TrackWebSocket()
		if err := x.Start(); err != nil {
			t.Fatal(err)
		}
		go func() {
			burst := bytes.Repeat(frame, 1+(1<<20)/size)
			for err := error(nil); err == nil; {
				_, err = farServer.Write(burst)
			}
		}()
		got := make([]byte, len(frame))
		for n := 0; ; n++ {
			if n == (2<<20)/size {
				x.CloseWebSocket()
			}
			if _, err := io.ReadFull(farClient, got[:4]); err == nil && string(got[:4]) == goingAwayFrame {
				break
			}
			if _, err := io.ReadFull(farClient, got[4:]); err != nil || !bytes.Equal(got, frame) {
				t.Fatalf("frame %d of %d bytes is damaged: %v", n, size, err)
			}
		}
		_ = farServer.Close()
		if rest, _ := io.ReadAll(farClient); len(rest) > 0 {
			t.Errorf("%d bytes follow the Close frame", len(rest))
		}
	}
}

// A Relay is most of an idle TCP session's memory. One more field would push it into the next size class.
func TestRelayStaysSmall(t *testing.T) {
	t.Parallel()
	if got := unsafe.Sizeof(wire.Relay{}); got > 384 {
		t.Errorf("Relay has %d bytes", got)
	}
}
