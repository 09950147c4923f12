package http2

import (
	"io"
	"testing"
	"testing/synctest"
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

// A client that has an early response resets the stream instead of sending the rest of its request.
func TestResetAfterCompleteResponseFailsOnlyTheRequestBody(t *testing.T) {
	t.Parallel()
	for _, isComplete := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var bodyErr error
			results := map[string]error{}
			r := newServerTester(t, func(s *ServerStream) {
				s.Request.Response.Status = 413
				if s.WriteHeader(&multiplex.ResponseHeaderOptions{}) != nil || s.Write([]byte("too large"), isComplete) != nil {
					t.Error("the response cannot be written")
				}
				_, bodyErr = s.ReadWithTimeout(time.Minute)
				results["Flush"] = s.Flush()
				results["Finish"] = s.Finish(true)
				results["Err"] = s.Err()
			})
			r.start()
			for _, frame := range []string{"H1 :method=POST :scheme=https :path=/ :authority=a", "R1 0"} {
				if err := r.send(frame); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			if bodyErr != multiplex.ErrClientReset {
				t.Errorf("complete %v: the request body ends with %v", isComplete, bodyErr)
			}
			for method, err := range results {
				if (err == nil) != isComplete {
					t.Errorf("complete %v: %s returns %v", isComplete, method, err)
				}
			}
		})
	}
}
