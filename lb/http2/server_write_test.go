package http2

import (
	"testing"
	"testing/synctest"

	"github.com/weir-lb/weir/lb/multiplex"
)

// A stream that fills the output flushes it even while a finished stream is yielding before its own flush. Buffered
// data would otherwise be cold in the CPU cache by the time it is sent.
func TestFullOutputIsSentImmediately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 3 * outputHighWater
		kept := -1
		r := newServerTester(t, func(s *ServerStream) {
			p := &s.Request.Response
			p.Status = 200
			p.Length = size
			s.SendBufferSize = 2 * size
			_ = s.WriteHeader(&multiplex.ResponseHeaderOptions{})
			s.c.mu.Lock()
			s.c.output.flushScheduled = true
			s.c.mu.Unlock()
			_ = s.Write(make([]byte, size), true)
			s.c.mu.Lock()
			kept = s.sendBuf.size
			s.c.output.flushScheduled = false
			s.c.mu.Unlock()
		})
		r.start()
		if err := r.send("S 4=1000000; W0 1000000; H1e get"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if kept != 0 {
			t.Errorf("the stream keeps %d bytes that the client would have taken", kept)
		}
	})
}
