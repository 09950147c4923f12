package http2

import (
	"io"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/multiplex"
)

// blockedTransport accepts no data and calls onWrite during each TryWrite.
type blockedTransport struct {
	ServerTransport
	onWrite  func()
	testDone <-chan struct{}
}

func (w blockedTransport) TryWrite([]byte) (int, error) {
	w.onWrite()
	return 0, nil
}

func (w blockedTransport) Write([]byte) error {
	<-w.testDone
	return io.ErrClosedPipe
}

// If the client resets a stream whose header is waiting for output space, the server does not reset it too.
func TestResetWhileHeaderBlocked(t *testing.T) {
	t.Parallel()
	c := &ServerConn{handler: &serverTester{}, workers: &multiplex.WorkerPool{}, numWorkerTasks: 1}
	defer c.workers.Close()
	s := &ServerStream{c: c, id: 1, Stream: multiplex.Stream{SendTimeout: time.Nanosecond}} // expires before the wait starts
	s.cond.L = &c.mu
	fill := func() { c.output.commit(append(c.output.buf(), make([]byte, 2*outputHighWater)...)) }
	c.transport = blockedTransport{ServerTransport: &serverTester{}, testDone: t.Context().Done(), onWrite: func() { s.err = multiplex.ErrClientReset; fill() }}
	c.mu.Lock()
	defer c.mu.Unlock()
	fill()
	if err := s.waitForOutputQueueSpace(); err != multiplex.ErrClientReset || c.numResetIDsRecorded != 0 {
		t.Errorf("%v, after %d resets", err, c.numResetIDsRecorded)
	}
}
