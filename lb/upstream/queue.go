package upstream

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/loadsync"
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

// waitQueue lists the waiting requests, oldest first. The upstream's lock guards it.
//
// Whatever may free a peer wakes the first request, which then picks for all in Pool.serveQueue. A request thus gets a peer before an
// older one only if that cannot use it.
type waitQueue struct {
	first, last         *waiter
	length              int
	numHeld             int    // the requests that wait for their sticky server, which QueueConfig does not limit
	numRejectedWhenFull uint64 // requests rejected because the queue was full
}

// waiter is a request's entry in a waitQueue. While it is listed, the upstream's lock also guards its args.
type waiter struct {
	prev, next *waiter
	wake       chan struct{} // buffers one wakeup
	isListed   bool
	notified   bool // a peer may have become free since the queue was last served
	isRetry    bool // the request has already tried some peers and will not use them again
	isHeld     bool // the request accepts only its sticky server

	args        *PickArgs
	activePool  *atomic.Pointer[Pool]
	since       loadsync.WaitStart
	awaitedPeer *sharedPeer // the only peer that the request accepts for now, or nil
}

// blocksOthers reports whether w, which has found no peer, leaves later requests none but their own sticky servers.
func (w *waiter) blocksOthers() bool {
	awaitsStickyServer := w.isHeld || (w.awaitedPeer != nil && w.args.hasStickyServer())
	return !w.isRetry && !awaitsStickyServer
}

// insert adds w behind all requests that have waited at least as long.
func (q *waitQueue) insert(w *waiter) {
	w.prev = q.last
	for w.prev != nil && w.prev.since > w.since {
		w.next = w.prev
		w.prev = w.prev.prev
	}
	if w.prev != nil {
		w.prev.next = w
	} else {
		q.first = w
	}
	if w.next != nil {
		w.next.prev = w
	} else {
		q.last = w
	}
	w.isListed = true
	q.length++
	if w.isHeld {
		q.numHeld++
	}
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
	p.isListed = false
	q.length--
	if p.isHeld {
		q.numHeld--
	}
}

// notify wakes p, which serves the queue if it is the first request. p may be nil.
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

// MayWait reports whether a request for which Pick has found no peer may still get one from WaitForPeer.
func (p *Pool) MayWait(a *PickArgs) bool { return p.HasQueue() || a.MustBorrowSlot() || a.MayBeHeld() }

// mustQueue reports whether a new request must line up behind those that wait. Otherwise it may take any peer that is free afterward.
// The lock must be held.
func (p *Pool) mustQueue(a *PickArgs) bool {
	q := &p.shared.queue
	// A request that borrows a slot would get it before those in the queue.
	if (p.HasQueue() && q.length > q.numHeld) || (a.MayBeHeld() && p.shared.borrowsSlots()) {
		return true
	}
	if q.first.notified {
		q.first.activePool.Load().serveQueue(a.Now)
	}
	return false
}

// WaitForPeer queues a request for which Pick found no peer and blocks, in FIFO order, until a peer can take it. It returns
// ErrNoLiveUpstreams if there is no queue or no peer to wait for; the other errors are ErrQueueFull, ErrQueueTimeout and
// ErrClientGone. It always returns the pool it last used, and it advances a.Now. If a.MustBorrowSlot, it first waits for that slot,
// and if a.MayBeHeld, for its sticky server.
func WaitForPeer(a *PickArgs, w WaitOptions) (*Peer, *Pool, error) {
	if !a.PendingUse.IsActive() {
		a.PendingUse = w.Pool.Load().beginUse(a)
	}
	since := loadsync.WaitStart(a.Now)
	peer, err := waitForSlotOrInQueue(a, w, since)
	if peer == nil && err == nil { // the hold has ended
		a.heldUntil = 0
		peer = w.Pool.Load().pickAfterHold(a)
		if peer == nil {
			peer, err = waitForSlotOrInQueue(a, w, since)
		}
	}
	p := a.pool
	if err != nil {
		a.PendingUse.End()
		p.shared.mu.Lock()
		defer p.shared.mu.Unlock()
		p.countUnavailableStickyPeer(a)
		p.recordRejection(a, err)
	}
	return peer, p, err
}

// waitForSlotOrInQueue returns neither a peer nor an error if a held request must look for another server.
func waitForSlotOrInQueue(a *PickArgs, w WaitOptions, since loadsync.WaitStart) (*Peer, error) {
	if a.MustBorrowSlot() {
		if peer, err := borrowSlot(a, w); peer != nil || err != nil {
			return peer, err
		}
	}
	entry := &waiter{wake: make(chan struct{}, 1), isHeld: a.MayBeHeld(), args: a, activePool: w.Pool, since: since}
	p := w.Pool.Load()
	now := w.Now()
	deadline := now + int64(p.queueConfig.Timeout)
	if entry.isHeld {
		deadline = a.heldUntil
	}
	isListed, err := p.shared.enqueue(entry, now)
	if isListed {
		err = p.shared.await(entry, w, deadline)
	}
	switch {
	case a.pickedPeer != nil:
		return a.pickedPeer, nil
	case err == nil && !entry.isHeld:
		return nil, ErrQueueTimeout
	}
	return nil, err
}

func (p *Pool) pickAfterHold(a *PickArgs) *Peer {
	if a.pool != p {
		a.switchPool(p)
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	if p.shared.queue.first != nil && p.mustQueue(a) {
		return nil
	}
	a.resetHashRetries()
	return p.pick(a)
}

// enqueue adds a request to the queue, and reports whether it has to wait there. A request that gets a peer at once needs no room.
func (s *sharedPoolState) enqueue(entry *waiter, now int64) (isListed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := entry.args
	p := entry.activePool.Load()
	if a.pool != p {
		a.switchPool(p)
	}
	if !entry.isHeld && !p.canQueueRequest(a) {
		return false, ErrNoLiveUpstreams
	}
	entry.isRetry = a.triedPeers.n > 0 || a.triedStickyBackupPlusOne > 0 || a.usingBackups
	q := &s.queue
	q.insert(entry)
	p.serveQueue(now)
	if entry.isListed && !entry.isHeld && q.length-q.numHeld > p.queueConfig.MaxLength {
		q.remove(entry)
		q.numRejectedWhenFull++
		return false, ErrQueueFull
	}
	return entry.isListed, nil
}

// await blocks until the request has left the queue, at the latest at the deadline.
func (s *sharedPoolState) await(entry *waiter, w WaitOptions, deadline int64) error {
	timer := time.NewTimer(min(time.Duration(deadline-w.Now()), queuePollInterval))
	defer timer.Stop()
	for {
		select {
		case <-entry.wake:
		case <-timer.C:
		case <-w.Done:
			s.cancelWait(entry, w.Now())
			return ErrClientGone
		}
		now := w.Now()
		if !s.poll(entry, now) {
			return nil
		}
		if now >= deadline {
			s.cancelWait(entry, now)
			return nil
		}
		timer.Reset(min(time.Duration(deadline-now), queuePollInterval))
	}
}

// poll serves the queue if entry is its first request, and reports whether that still waits.
func (s *sharedPoolState) poll(entry *waiter, now int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queue.first == entry {
		entry.activePool.Load().serveQueue(now)
	}
	return entry.isListed
}

// serveQueue gives each waiting request a peer that no older one can use, and ends the holds that are over. p is the active pool. The
// lock must be held.
func (p *Pool) serveQueue(now int64) {
	q := &p.shared.queue
	defer p.shared.load.queueChanged()
	isBlocked := false
	for next := q.first; next != nil; {
		w := next
		next = w.next
		w.notified = false
		if isBlocked && !w.args.hasStickyServer() {
			continue
		}
		if p.serve(w, now, isBlocked) {
			q.remove(w)
			q.notify(w)
			continue
		}
		isBlocked = isBlocked || w.blocksOthers()
		if isBlocked && !p.IsSticky() && q.numHeld == 0 {
			return
		}
	}
}

// serve tries to pick a peer for a waiting request, and reports whether its wait is over.
func (p *Pool) serve(w *waiter, now int64, isBlocked bool) bool {
	a := w.args
	a.Now = max(a.Now, now)
	if a.pool != p {
		a.switchPool(p)
	}
	if w.isHeld || isBlocked {
		own := p.findStickyBackend(a)
		if w.isHeld && !own.isHeld(a) {
			return true
		}
		if !own.hasSlotFor(w) {
			return false
		}
	}
	a.resetHashRetries()
	if p.shared.borrowsSlots() {
		return p.pickQueuedWithSlot(w) != nil
	}
	return p.pick(a) != nil
}

// hasSlotFor reports whether a waiting request could start at b now.
func (b *stickyBackend) hasSlotFor(w *waiter) bool {
	a := w.args
	for _, i := range b.indexes() {
		if b.mayTry(a, i) && b.group.acceptsSticky(a, i, a.Now/int64(time.Second)) && b.group.records[i].shared.hasSlotFor(w.since) {
			return true
		}
	}
	return false
}

// cancelWait takes a request out of the queue, unless it has left already.
func (s *sharedPoolState) cancelWait(entry *waiter, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !entry.isListed {
		return
	}
	entry.args.Now = now
	q := &s.queue
	q.remove(entry)
	if entry.notified || entry.awaitedPeer != nil {
		q.notify(q.first)
	}
	s.load.queueChanged()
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
