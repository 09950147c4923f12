package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// futureTracker counts pending Raft futures. hashicorp/raft leaves some futures unresolved at shutdown, which would
// block their callers forever. So before shutdown, new requests are rejected and pending ones get a moment to complete.
// The zero value is ready to use.
type futureTracker struct {
	mu        sync.Mutex
	pending   int
	closed    bool
	completed broadcast // notified when a future completes
}

// add registers a future. It returns false once drain has been called.
func (o *futureTracker) add() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.closed {
		o.pending++
	}
	return !o.closed
}

func (o *futureTracker) done() {
	o.mu.Lock()
	o.pending--
	o.mu.Unlock()
	o.completed.notify()
}

func (o *futureTracker) isIdle() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.pending == 0
}

// wait runs result in a goroutine and waits until it returns or ctx is done.
func (o *futureTracker) wait(ctx context.Context, result func() error) error {
	if !o.add() {
		return raft.ErrRaftShutdown
	}
	done := make(chan error, 1)
	go func() {
		defer o.done()
		done <- result()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// drain rejects new futures and waits up to timeout for the pending ones.
func (o *futureTracker) drain(timeout time.Duration) {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		changed := o.completed.wait()
		if o.isIdle() {
			return
		}
		select {
		case <-changed:
		case <-timer.C:
			return
		}
	}
}
