package http2

import (
	"testing"
	"testing/synctest"
	"time"
)

// A wait ends at its time also where that comes between the setting of its timer and its sleep.
func TestTimerBeforeTheWait(t *testing.T) {
	t.Parallel()
	c, s := &ServerConn{}, &ServerStream{}
	s.open(c, 1)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		c.mu.Lock()
		defer c.mu.Unlock()
		s.wakeIn(reading, time.Millisecond)
		<-time.After(50 * time.Millisecond)
		s.cond.Wait()
	}()
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		t.Error("the wait has missed its time")
	}
}

// The end of a reply that has filled the output leaves, though another stream waits for its window.
func TestFinishBesideAStreamThatWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, func(s *ServerStream) {
			if s.Write(make([]byte, outputFull+quantum/2), false) == nil {
				_ = s.Finish(true) // what is in work tells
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
			t.Errorf("%d streams are in work", n)
		}
	})
}
