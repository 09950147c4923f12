package http2

import (
	"testing"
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
