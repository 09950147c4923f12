package http2

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// A wait times out even if its timer fires between being set and the goroutine going to sleep.
func TestTimerFiresBeforeWait(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := &ServerConn{}
	s := &ServerStream{}
	s.init(c, 1)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		c.mu.Lock()
		defer c.mu.Unlock()
		s.setTimer(waitRead, time.Millisecond)
		<-time.After(50 * time.Millisecond)
		s.cond.Wait()
	}()
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		t.Error("the wait missed its timer")
	}
}

// The end of a response that filled the output is sent even while another stream is blocked on its window.
func TestFinishWhileOtherStreamBlocked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newServerTester(t, func(s *ServerStream) {
			if s.Write(make([]byte, outputHighWater+streamBytesBeforeYield/2), false) == nil {
				_ = s.Finish(true) // the test checks the running tasks instead
			}
		})
		r.start()
		for _, words := range []string{"S 4=0; H1e get", "W0 1000000; H3e get; W3 1000000"} {
			if err := r.send(words); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if n := r.running(); n != 1 {
			t.Errorf("%d streams are active, want 1", n)
		}
	})
}
