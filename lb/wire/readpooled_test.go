package wire_test

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

// countingProvider has one buffer and counts how often it is acquired and released unused.
type countingProvider struct {
	buf                []byte
	acquired, released int
	idle               chan struct{} // closed at the first release; may be nil
}

// AcquireBuffer implements wire.BufferProvider.
func (l *countingProvider) AcquireBuffer() []byte {
	l.acquired++
	return l.buf
}

// ReleaseBuffer implements wire.BufferProvider.
func (l *countingProvider) ReleaseBuffer() {
	l.released++
	if l.released == 1 && l.idle != nil {
		close(l.idle)
	}
}

// A blocked read holds no buffer.
func TestReadPooled(t *testing.T) {
	t.Parallel()
	runPlainAndTLS(t, func(t *testing.T, s *wire.Stream, far net.Conn) {
		l := &countingProvider{buf: make([]byte, 100), idle: make(chan struct{})}
		if !s.IsPlaintext() { // TLS waits with its own buffers
			close(l.idle)
			l.idle = nil
		}
		s.SetReadTimeout(wire.Now(), time.Minute)
		go func(idle chan struct{}) {
			if idle != nil {
				<-idle
			}
			_, _ = io.WriteString(far, "late")
		}(l.idle)
		n, err := s.ReadPooled(l)
		if err != nil || string(l.buf[:n]) != "late" {
			t.Fatalf("%q %v", l.buf[:n], err)
		}
		if l.acquired != l.released+1 || (s.IsPlaintext() && l.released == 0) {
			t.Errorf("buffer acquired %d times, released %d times", l.acquired, l.released)
		}
		l.acquired = 0
		l.released = 0
		if _, err := s.Read(l.buf[:0]); l.acquired != 0 || err != nil {
			t.Errorf("a read with its own buffer: acquired %d times, %v", l.acquired, err)
		}
	})
}
