package upstream

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/loadsync"
)

// QueueConfig configures how requests wait when no peer is available. The zero value disables queueing.
type QueueConfig struct {
	MaxLength int           // maximum number of waiting requests
	Timeout   time.Duration // maximum time that a request waits
}

// Errors returned by WaitForPeer. They are transient: a later request may succeed.
var (
	ErrQueueFull    = errors.New("upstream queue is full")
	ErrQueueTimeout = errors.New("upstream queue timed out")
	// ErrClientGone means that the client disconnected while the request was queued.
	ErrClientGone = errors.New("client disconnected while in the upstream queue")
)

// waitQueue is a FIFO list of waiting requests, guarded by the upstream's lock.
type waitQueue struct {
	first, last         *waiter
	length              int
	numRejectedWhenFull uint64 // requests rejected because the queue was full
}

// waiter is a request's entry in a waitQueue.
type waiter struct {
	prev, next *waiter
	wake       chan struct{} // buffers one wakeup
	notified   bool
	isRetry    bool // the request has already tried some peers and will not use them again

	args        *PickArgs
	since       loadsync.WaitStart
	awaitedPeer *sharedPeer // the only peer that the request accepts for now, or nil
}

func (q *waitQueue) push(p *waiter) {
	p.prev = q.last
	p.next = nil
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
	p.prev = nil
	p.next = nil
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

// canQueueRequest reports whether the upstream has a queue, and either no peer yet or one that the request has not tried.
func (p *Pool) canQueueRequest(a *PickArgs) bool {
	if !p.HasQueue() {
		return false
	}
	if len(p.primary.peers) == 0 && p.backup == nil {
		return true
	}
	left := len(p.group(a.usingBackups).peers) - a.triedPeers.n
	if !a.usingBackups && p.backup != nil {
		left += len(p.backup.peers)
	}
	return left > 0
}

// WaitOptions holds the parameters of WaitForPeer.
type WaitOptions struct {
	// Pool points to the upstream's active pool, which may be replaced while the request waits.
	Pool *atomic.Pointer[Pool]
	// Now returns the current time in nanoseconds, on the same clock as PickArgs.Now.
	Now func() int64
	// Done is closed when the request is canceled. It may be nil.
	Done <-chan struct{}
}

// queuePollInterval is how often the first waiter retries without a wakeup, because nothing signals the end of a
// fail_timeout.
const queuePollInterval = time.Second

// WaitForPeer queues a request for which Pick found no peer and blocks, in FIFO order, until a peer can take it. It returns
// ErrNoLiveUpstreams if there is no queue or no peer to wait for; the other errors are ErrQueueFull, ErrQueueTimeout and
// ErrClientGone. It always returns the pool it last used, and it advances a.Now. If a.MustBorrowSlot, it first waits for that slot.
func WaitForPeer(a *PickArgs, w WaitOptions) (*Peer, *Pool, error) {
	peer, p, err := waitForSlotOrInQueue(a, w)
	if err != nil {
		p.shared.mu.Lock()
		defer p.shared.mu.Unlock()
		p.countUnavailableStickyPeer(a)
		p.recordRejection(a, err)
	}
	return peer, p, err
}

func waitForSlotOrInQueue(a *PickArgs, w WaitOptions) (*Peer, *Pool, error) {
	since := loadsync.WaitStart(a.Now)
	if a.MustBorrowSlot() {
		if peer, err := borrowSlot(a, w); peer != nil || err != nil {
			return peer, a.pool, err
		}
	}
	p := w.Pool.Load()
	entry, err := p.enqueue(a, since)
	if err != nil {
		return nil, p, err
	}
	deadline := w.Now() + int64(p.queueConfig.Timeout)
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

func (p *Pool) enqueue(a *PickArgs, since loadsync.WaitStart) (*waiter, error) {
	if a.pool != p {
		a.switchPool(p)
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	q := &p.shared.queue
	switch {
	case !p.canQueueRequest(a):
		return nil, ErrNoLiveUpstreams
	case q.length >= p.queueConfig.MaxLength:
		q.numRejectedWhenFull++
		return nil, ErrQueueFull
	}
	entry := &waiter{
		wake:    make(chan struct{}, 1),
		isRetry: a.triedPeers.n > 0 || a.triedStickyBackupPlusOne > 0 || a.usingBackups,
		args:    a,
		since:   since,
	}
	// The first queued request is a retry, so it may be ignoring a free peer that it has already tried. Wake it, so
	// that it wakes the requests behind it, which may use that peer.
	if q.first != nil && q.first.isRetry {
		q.notify(q.first)
	}
	q.push(entry)
	p.shared.load.queueChanged()
	return entry, nil
}

// pickQueued tries to pick a peer for a queued request, if the request is at the head of the queue or has been woken.
// On success it removes the request from the queue.
func (p *Pool) pickQueued(a *PickArgs, entry *waiter) (peer *Peer, picked bool) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	if a.pool != p {
		a.switchPool(p)
	}
	q := &p.shared.queue
	if q.first != entry && !entry.notified {
		return nil, false
	}
	entry.notified = false
	a.resetHashRetries()
	next := entry.next
	if p.shared.borrowsSlots() {
		defer p.shared.load.queueChanged()
		peer = p.pickQueuedWithSlot(entry)
	} else {
		peer = p.pick(a)
	}
	if peer == nil {
		if entry.isRetry { // the next queued request may be able to use a peer that this one has already tried
			q.notify(next)
		}
		return nil, false
	}
	q.remove(entry)
	q.notify(next) // Another peer may be free for the next waiter.
	return peer, true
}

func (p *Pool) cancelWait(entry *waiter) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	q := &p.shared.queue
	next := entry.next
	q.remove(entry)
	if entry.notified || entry.awaitedPeer != nil {
		q.notify(next) // forward this request's unused wakeup to the next queued request
	}
	p.shared.load.queueChanged()
}

// wakeQueue notifies the first waiter after the peers may have changed.
func (p *Pool) wakeQueue() {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.shared.queue.notify(p.shared.queue.first)
}

// HasQueue reports whether requests may wait for a peer.
func (p *Pool) HasQueue() bool { return p.queueConfig.MaxLength > 0 }

// QueueLen returns the number of requests waiting for a peer.
func (p *Pool) QueueLen() int {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	return p.shared.queue.length
}

// resetHashRetries resets the hash method's retry count and hash, unless the request has already tried a peer.
func (a *PickArgs) resetHashRetries() {
	if a.triedPeers.n == 0 && !a.usingBackups {
		a.pickRetries = 0
		a.hashSeeded = false
	}
}
