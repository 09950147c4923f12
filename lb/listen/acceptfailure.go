package listen

import (
	"sync"
	"time"
)

const (
	// minAcceptFailure is how long errors must have recurred to count as lasting.
	minAcceptFailure = 2 * acceptBackoff
	// acceptFailureExpiry is how long after the last error a failure has ended. An accept loop retries until its queue is empty, so
	// this needs no new clients.
	acceptFailureExpiry = 4 * acceptBackoff
)

// acceptFailure is the latest series of errors of a SocketSet's accept loops.
type acceptFailure struct {
	mu          sync.Mutex
	err         error
	first, last time.Time
}

func (f *acceptFailure) record(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if now.Sub(f.last) > acceptFailureExpiry {
		f.first = now
	}
	f.last = now
	f.err = err
}

// AcceptFailure returns the error that keeps a socket from accepting connections, or nil. It ignores brief errors.
func (s *SocketSet) AcceptFailure() error {
	f := &s.acceptFailure
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.last) > acceptFailureExpiry || f.last.Sub(f.first) < minAcceptFailure {
		return nil
	}
	return f.err
}
