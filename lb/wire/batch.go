package wire

import (
	"runtime"
	"sync"
	"time"
)

// This file and ring.go save 7 % of what a small request costs under load (get-1k of the bench). They stand behind start and
// result, which together do what WriteNow does.

// batchedWrite is one write that may leave with those of other connections.
type batchedWrite struct {
	fd       uintptr
	p        []byte
	n        int
	err      error
	underway sync.Mutex // locked by start; unlocked by finish, perhaps on another goroutine
	waiter   *Socket    // waits for an answer before it asks for the result; nil: nobody does
}

// start writes p, or leaves that to a goroutine that is about to write. Others may run meanwhile.
func (w *batchedWrite) start(fd uintptr, p []byte) {
	w.underway.Lock()
	w.fd, w.p = fd, p
	closing := w.waiter != nil && w.waiter.closed.Load() // Close has looked already whether a write is underway
	if b := batchFor(len(p)); b != nil && !closing {
		b.add(w)
		return
	}
	w.n, w.err = WriteNow(fd, p)
	w.finish()
}

// result waits until the write has been made, and tells how it went. Until then descriptor and bytes are not the caller's.
func (w *batchedWrite) result() (int, error) {
	w.underway.Lock()
	defer w.underway.Unlock()
	return w.n, w.err
}

// finish ends a write that has been made.
func (w *batchedWrite) finish() {
	if w.waiter != nil && w.n < len(w.p) {
		w.waiter.stir() // there will be no answer
	}
	w.p = nil
	w.underway.Unlock()
}

var batchedWrites = sync.Pool{New: func() any { return new(batchedWrite) }}

// writeBatched is start and result in one.
func writeBatched(fd uintptr, p []byte) (int, error) {
	w := batchedWrites.Get().(*batchedWrite)
	defer batchedWrites.Put(w)
	w.start(fd, p)
	return w.result()
}

// batch makes the writes of goroutines that run one after the other by one system call: the first of them lets the others run
// before it writes, for itself and for them.
type batch struct {
	ring    *ring // nil: the kernel gives none, and each writes for itself
	backoff Backoff

	mu    sync.Mutex
	list  []*batchedWrite
	spare []*batchedWrite // a list that nobody uses
	began int64           // when its first write came

	writing sync.Mutex // held by who uses the ring
}

const (
	// maxBatched is the length up to which a write waits for others.
	maxBatched = 16 << 10
	// maxBatchAge is the age at which a list is written by the next who comes.
	maxBatchAge = int64(500 * time.Microsecond)
)

// batches has one for each processor of Go, which finds its own when it asks for any.
var batches = sync.Pool{New: func() any {
	r, err := openRing()
	b := &batch{ring: r}
	if err == nil {
		runtime.AddCleanup(b, func(r *ring) { _ = r.close() }, r)
	}
	return b
}}

// batchFor returns where a write of n bytes finds others; nil: it had better be made alone.
func batchFor(n int) *batch {
	b := batches.Get().(*batch)
	batches.Put(b) // at once: it is shared, and the pool only finds that of this processor
	if b.ring == nil || n == 0 || n > maxBatched || !b.backoff.Due() {
		return nil
	}
	return b
}

// add takes a write in, and makes it and those of others if it is this goroutine's turn.
func (b *batch) add(w *batchedWrite) {
	list := b.join(w)
	if list == nil {
		return
	}
	b.writeAll(list)
	for i, w := range list {
		list[i] = nil
		w.finish()
	}
	b.mu.Lock()
	b.spare = list[:0]
	b.mu.Unlock()
}

// join puts a write on the list, and returns the list if it is the caller's to write.
func (b *batch) join(w *batchedWrite) []*batchedWrite {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.list = append(b.list, w)
	if len(b.list) > 1 {
		if Now()-b.began < maxBatchAge {
			return nil
		}
		return b.take()
	}
	b.began = Now()
	b.mu.Unlock()
	runtime.Gosched()
	b.mu.Lock()
	if len(b.list) == 0 || b.list[0] != w { // it was written for its age
		return nil
	}
	return b.take()
}

// take ends the list, with the lock held.
func (b *batch) take() []*batchedWrite {
	list := b.list
	b.list, b.spare = b.spare, nil
	b.backoff.Found(len(list))
	return list
}

// writeAll makes the writes of a list, by the ring if there are several and it is free.
func (b *batch) writeAll(list []*batchedWrite) {
	if len(list) > 1 && b.writing.TryLock() {
		defer b.writing.Unlock()
		for whole := true; whole && len(list) > 0; {
			part := min(len(list), ringSize)
			made := b.ring.write(list[:part])
			list, whole = list[made:], made == part
		}
	}
	for _, w := range list {
		w.n, w.err = WriteNow(w.fd, w.p)
	}
}
