package http2

import (
	"testing"
	"time"
)

// busyWire takes nothing, and meanwhile something else happens on the connection.
type busyWire struct {
	Wire
	meanwhile func()
}

func (w busyWire) Offer([]byte) (int, error) {
	w.meanwhile()
	return 0, nil
}

// A stream that its client resets while its head waits for room is not reset in turn.
func TestResetWhileHeadWaits(t *testing.T) {
	t.Parallel()
	c := &ServerConn{workers: &Workers{}, running: 1}
	c.workers.groups[0].parked = []worker{make(worker, 1)}        // which never sends the rest
	s := &ServerStream{c: c, id: 1, SendTimeout: time.Nanosecond} // which has passed when it would wait
	s.cond.L = &c.mu
	fill := func() { c.output.close(append(c.output.open(), make([]byte, 2*outputFull)...)) }
	c.wire = busyWire{meanwhile: func() { s.err = ErrClientReset; fill() }}
	c.mu.Lock()
	defer c.mu.Unlock()
	fill()
	if err := s.awaitHead(); err != ErrClientReset || c.resets != 0 {
		t.Errorf("%v, after %d resets", err, c.resets)
	}
}
