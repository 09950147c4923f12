// Package batch makes the small writes of many connections by one system call. That saves 7 % of what a small request costs under
// load (get-1k of the bench). A caller sees nothing of it but that [Write] may take a moment.
//
// It is a group commit: the first goroutine that comes to write lets the others run that are ready. Those that come to write as
// well join it and sleep. When it runs again it gives all their writes to the kernel at once (ring.go), and wakes them. If nobody has
// joined, it writes alone after all, and others do for a while without trying (backoff.go).
package batch

import (
	"errors"
	"runtime"
	"sync"
	"time"
)

// ErrAlone says that nothing was written, and the caller writes for itself: p is long, no others have come, or the kernel has no
// ring for them.
var ErrAlone = errors.New("write is in no batch")

const (
	// maxWrite is the length up to which a write waits for others.
	maxWrite = 16 << 10
	// maxWait is how long a batch waits for its first goroutine to run again; then the next that joins sends it.
	maxWait = 500 * time.Microsecond
)

// Write writes what a non-blocking socket takes of p at once, and returns what send(2) would, or ErrAlone. The descriptor must
// stay open until it returns.
func Write(fd uintptr, p []byte) (int, error) {
	q := ownQueue()
	if len(p) == 0 || len(p) > maxWrite || !q.backoff.Try() {
		return 0, ErrAlone
	}
	w := writes.Get().(*write)
	defer writes.Put(w)
	w.fd, w.p, w.n, w.err = fd, p, 0, ErrAlone // unless the ring tells otherwise
	w.done.Add(1)
	switch first, overdue := q.join(w); {
	case first:
		runtime.Gosched() // others join meanwhile
		q.flush()
	case overdue:
		q.flush()
	}
	w.done.Wait()
	w.p = nil
	return w.n, w.err
}

// write is one call of Write.
type write struct {
	fd   uintptr
	p    []byte
	n    int
	err  error
	done sync.WaitGroup // n and err are final
}

var writes = sync.Pool{New: func() any { return new(write) }}

// queue is where the writes of one batch gather.
type queue struct {
	backoff Backoff

	mu     sync.Mutex
	writes []*write
	began  time.Time // when the first of them came
}

var queues = sync.Pool{New: func() any { return new(queue) }}

// ownQueue returns the queue that the goroutines of this processor share, so that processors do not meet at one lock. Go has
// nothing for each processor but a Pool: what is put back at once is what the next goroutine gets. A queue is safe to share.
func ownQueue() *queue {
	q := queues.Get().(*queue)
	queues.Put(q)
	return q
}

// join adds a write, and tells whether it begins a batch, or finds one that has waited too long.
func (q *queue) join(w *write) (first, overdue bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writes = append(q.writes, w)
	if len(q.writes) == 1 {
		q.began = time.Now()
		return true, false
	}
	return false, time.Since(q.began) > maxWait
}

// sender is what a flush works with.
type sender struct {
	ring   *ring // nil: the kernel gives none
	writes []*write
}

var senders = sync.Pool{New: func() any {
	s := new(sender)
	if r, err := openRing(); err == nil {
		s.ring = r
		runtime.AddCleanup(s, func(r *ring) { _ = r.close() }, r) // when the pool has dropped it
	}
	return s
}}

// flush sends the writes that have gathered, and wakes their goroutines. It takes them out of the queue under the lock, so that each
// is sent once, whoever calls; the next batch may begin meanwhile.
func (q *queue) flush() {
	s := senders.Get().(*sender)
	defer senders.Put(s)
	q.mu.Lock()
	s.writes, q.writes = q.writes, s.writes[:0]
	q.mu.Unlock()
	switch {
	case len(s.writes) == 0: // they were overdue, and have been sent
	case len(s.writes) == 1 || s.ring == nil:
		q.backoff.Note(1)
	default:
		q.backoff.Note(len(s.writes))
		s.ring.send(s.writes)
	}
	for _, w := range s.writes {
		w.done.Done()
	}
}
