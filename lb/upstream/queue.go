package upstream

import (
	"errors"
	"sync/atomic"
	"time"
)

// Queue configures how requests wait when no peer is available. The zero value disables queueing.
type Queue struct {
	Length  int           // maximum number of waiting requests
	Timeout time.Duration // per request
}

// Errors returned by Wait. They are transient: a later request may succeed.
var (
	ErrQueueFull    = errors.New("upstream queue is full")
	ErrQueueTimeout = errors.New("upstream queue timed out")
	// ErrClientGone means that the client disconnected while the request was queued.
	ErrClientGone = errors.New("left the upstream queue")
)

// waitQueue is a FIFO list of waiting requests, guarded by the upstream's lock.
type waitQueue struct {
	first, last *waiter
	length      int
	overflows   uint64 // requests rejected because the queue was full
}

// waiter is a request's entry in a waitQueue.
type waiter struct {
	prev, next *waiter
	wake       chan struct{} // buffers one wakeup
	notified   bool
	isRetry    bool // has already tried some peers and will not use them again
}

func (q *waitQueue) push(p *waiter) {
	p.prev, p.next = q.last, nil
	if q.last != nil {
		q.last.next = p
	} else {
		q.first = p
	}
	q.last = p
	q.length++
}

func (q *waitQueue) remove(p *waiter) {
	if p.prev != nil {
		p.prev.next = p.next
	} else {
		q.first = p.next
	}
	if p.next != nil {
		p.next.prev = p.prev
	} else {
		q.last = p.prev
	}
	p.prev, p.next = nil, nil
	q.length--
}

// notify wakes p so that it tries to pick a peer. p may be nil.
func (q *waitQueue) notify(p *waiter) {
	if p == nil {
		return
	}
	p.notified = true
	select {
	case p.wake <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// mayWait reports whether the upstream has a queue and a peer that the request has not tried yet.
func (p *Pool) mayWait(a *PickArgs) bool {
	if !p.HasQueue() {
		return false
	}
	left := len(p.group(a.backup).peers) - a.tried.n
	if !a.backup && p.backup != nil {
		left += len(p.backup.peers)
	}
	return left > 0
}

// WaitOptions holds the parameters of Wait.
type WaitOptions struct {
	// Pool points to the active pool.
	Pool *atomic.Pointer[Pool]
	// Now is the clock of PickArgs.Now.
	Now func() int64
	// Done is closed when the request is canceled. It may be nil.
	Done <-chan struct{}
}

// queuePollInterval is how often the first waiter retries without a wakeup, because nothing signals the end of a
// fail_timeout.
const queuePollInterval = time.Second

// Wait queues a request for which Pick found no peer and blocks, in FIFO order, until a peer can take it. It returns
// ErrNoLive if there is no queue or no peer to wait for; the other errors are ErrQueueFull, ErrQueueTimeout and
// ErrClientGone. It always returns the pool it last used, and it advances a.Now.
func Wait(a *PickArgs, w WaitOptions) (*Peer, *Pool, error) {
	p := w.Pool.Load()
	entry, err := p.enqueue(a)
	if err != nil {
		return nil, p, err
	}
	deadline := w.Now() + int64(p.queue.Timeout)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-entry.wake:
		case <-timer.C:
		case <-w.Done:
			p.cancelWait(entry)
			return nil, p, ErrClientGone
		}
		a.Now = w.Now()
		p = w.Pool.Load()
		if peer, picked := p.pickQueued(a, entry); picked {
			return peer, p, nil
		}
		left := time.Duration(deadline - a.Now)
		if left <= 0 {
			p.cancelWait(entry)
			return nil, p, ErrQueueTimeout
		}
		timer.Reset(min(left, queuePollInterval))
	}
}

// enqueue appends the request to the queue.
func (p *Pool) enqueue(a *PickArgs) (*waiter, error) {
	if a.pool != p {
		a.switchPool(p)
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	q := &p.shared.queue
	switch {
	case !p.mayWait(a):
		return nil, ErrNoLive
	case q.length >= p.queue.Length:
		q.overflows++
		return nil, ErrQueueFull
	}
	entry := &waiter{wake: make(chan struct{}, 1), isRetry: a.tried.n > 0 || a.triedBackup > 0 || a.backup}
	if q.first != nil && q.first.isRetry { // it may have skipped a peer that others can use
		q.notify(q.first)
	}
	q.push(entry)
	return entry, nil
}

// pickQueued tries to pick a peer for a queued request that is first or was notified. On success it removes the request
// from the queue.
func (p *Pool) pickQueued(a *PickArgs, entry *waiter) (peer *Peer, picked bool) {
	if a.pool != p {
		a.switchPool(p)
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	q := &p.shared.queue
	if q.first != entry && !entry.notified {
		return nil, false
	}
	entry.notified = false
	a.resetRounds()
	next := entry.next
	if peer = p.pick(a); peer == nil {
		if entry.isRetry { // the next waiter may accept a peer that this one has tried
			q.notify(next)
		}
		return nil, false
	}
	q.remove(entry)
	q.notify(next) // there may be more capacity
	return peer, true
}

// cancelWait removes a request from the queue.
func (p *Pool) cancelWait(entry *waiter) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	q := &p.shared.queue
	next := entry.next
	q.remove(entry)
	if entry.notified {
		q.notify(next) // pass the wakeup on
	}
}

// wakeQueue notifies the first waiter after the peers may have changed.
func (p *Pool) wakeQueue() {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.shared.queue.notify(p.shared.queue.first)
}

// HasQueue reports whether requests may wait for a peer.
func (p *Pool) HasQueue() bool { return p.queue.Length > 0 }

// QueueLen returns the number of requests waiting for a peer.
func (p *Pool) QueueLen() int {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	return p.shared.queue.length
}

// resetRounds restarts a hash method for a request that has not been given a peer yet.
func (a *PickArgs) resetRounds() {
	if a.tried.n == 0 && !a.backup {
		a.rounds, a.seeded = 0, false
	}
}
