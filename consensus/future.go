package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/internal/task"
)

// futureTracker counts pending Raft futures. hashicorp/raft leaves some futures unresolved at shutdown, which would
// block their callers forever. So before shutdown, new requests are rejected and pending ones get a moment to complete.
// The zero value is ready to use.
type futureTracker struct {
	tasks *task.Supervisor

	mu              sync.Mutex
	pendingCount    int
	closed          bool
	futureCompleted eventNotifier // notified when a future completes
}

// add registers a future. It returns false once drain has been called.
func (t *futureTracker) add() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.pendingCount++
	}
	return !t.closed
}

func (t *futureTracker) done() {
	t.mu.Lock()
	t.pendingCount--
	t.mu.Unlock()
	t.futureCompleted.notify()
}

func (t *futureTracker) isIdle() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pendingCount == 0
}

// wait calls result, which blocks on a Raft future, in a goroutine and returns its error, or ctx.Err() if ctx is done
// first.
func (t *futureTracker) wait(ctx context.Context, result func() error) error {
	if !t.add() {
		return raft.ErrRaftShutdown
	}
	done := make(chan error, 1)
	go func() {
		defer t.done()
		done <- t.tasks.Run("Raft request", result)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// drain rejects new futures and waits up to timeout for the pending ones.
func (t *futureTracker) drain(timeout time.Duration) {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	deadline := time.After(timeout)
	for {
		changed := t.futureCompleted.wait()
		if t.isIdle() {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			return
		}
	}
}
