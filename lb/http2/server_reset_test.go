package http2

import (
	"testing"
	"time"
)

// blockedTransport accepts no data and calls onWrite during each TryWrite.
type blockedTransport struct {
	ServerTransport
	onWrite func()
}

func (w blockedTransport) TryWrite([]byte) (int, error) {
	w.onWrite()
	return 0, nil
}

// If the client resets a stream whose header is waiting for output space, the server does not reset it too.
func TestResetWhileHeaderBlocked(t *testing.T) {
	t.Parallel()
	c := &ServerConn{workers: &WorkerPool{}, running: 1}
	c.workers.groups[0].idle = []worker{make(worker, 1)}          // this worker never finishes the write
	s := &ServerStream{c: c, id: 1, SendTimeout: time.Nanosecond} // expires before the wait starts
	s.cond.L = &c.mu
	fill := func() { c.output.commit(append(c.output.buf(), make([]byte, 2*outputHighWater)...)) }
	c.transport = blockedTransport{onWrite: func() { s.err = ErrClientReset; fill() }}
	c.mu.Lock()
	defer c.mu.Unlock()
	fill()
	if err := s.waitForHeaderSpace(); err != ErrClientReset || c.resetCount != 0 {
		t.Errorf("%v, after %d resets", err, c.resetCount)
	}
}
