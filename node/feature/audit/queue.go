package audit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/retry"
)

const (
	// maxQueued is how many items wait for a destination that fails or hangs. Further ones are dropped.
	maxQueued = 10_000
	// stallTime is how long a write may take before nobody waits for it, and hangTime before that is a health problem.
	stallTime = time.Second
	hangTime  = 5 * time.Second

	minRetryDelay = 10 * time.Millisecond
	maxRetryDelay = 2 * time.Second
)

var errHung = errors.New("a write does not return; the disk or the reader may hang")

// queue passes items to the goroutine that writes them to a destination. It is safe for concurrent use.
type queue[T any] struct {
	wake chan struct{}

	mu           sync.Mutex
	items        []T // including those that are being written
	written      int // number of items so far
	dropped      int // number of items since the last successful write
	err          error
	writingSince time.Time     // zero between writes
	progressed   chan struct{} // closed and replaced after each write
}

// writeFunc writes items, of which there may be none, and returns how many it has written. dropped is as in queue.
type writeFunc[T any] func(items []T, dropped int) (written int, err error)

func newQueue[T any]() *queue[T] {
	return &queue[T]{wake: make(chan struct{}, 1), progressed: make(chan struct{})}
}

func (q *queue[T]) add(item T) {
	q.mu.Lock()
	if len(q.items) < maxQueued {
		q.items = append(q.items, item)
	} else {
		q.dropped++
	}
	q.mu.Unlock()
	q.notify()
}

// notify makes run call its function.
func (q *queue[T]) notify() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// run calls write at the start, for new items, again after a failure, and a last time when ctx is done.
func (q *queue[T]) run(ctx context.Context, write writeFunc[T]) {
	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	delay := backoff.Min
	for ctx.Err() == nil {
		wake := q.wake
		var due <-chan time.Time
		if q.flush(write) == nil {
			delay = backoff.Min
		} else {
			wake = nil
			due = time.After(delay)
			delay = backoff.Next(delay)
		}
		select {
		case <-wake:
		case <-due:
		case <-ctx.Done():
		}
	}
	_ = q.flush(write) // nobody is left to retry
}

func (q *queue[T]) flush(write writeFunc[T]) error {
	q.mu.Lock()
	items := slices.Clone(q.items)
	dropped := q.dropped
	q.writingSince = time.Now()
	q.mu.Unlock()

	written, err := write(items, dropped)

	q.mu.Lock()
	defer q.mu.Unlock()
	q.items = slices.Delete(q.items, 0, written)
	q.written += written
	if err == nil {
		q.dropped -= dropped
	}
	q.err = err
	q.writingSince = time.Time{}
	close(q.progressed)
	q.progressed = make(chan struct{})
	return err
}

// await waits until the items so far are written, and reports whether they are. It does not wait for a destination that is failing.
func (q *queue[T]) await(ctx context.Context) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	goal := q.written + len(q.items)
	for q.written < goal && q.err == nil && !q.isWritingFor(stallTime) {
		progressed := q.progressed
		q.mu.Unlock()
		select {
		case <-progressed:
		case <-ctx.Done():
		}
		q.mu.Lock()
		if ctx.Err() != nil {
			break
		}
	}
	return q.written >= goal && q.dropped == 0
}

func (q *queue[T]) isWritingFor(d time.Duration) bool {
	return !q.writingSince.IsZero() && time.Since(q.writingSince) >= d
}

// status returns the number of items that wait or were dropped, and why, if the destination is failing.
func (q *queue[T]) status() (waiting, dropped int, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.isWritingFor(hangTime) {
		return len(q.items), q.dropped, errHung
	}
	return len(q.items), q.dropped, q.err
}
