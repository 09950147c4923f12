package upstream

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/loadsync"
)

// With "zone … sync", a request chooses its peer as on one machine. If its process has no slot there, it claims one and waits. What it
// knows of the other nodes may be outdated, so it gives up its sticky peer, uses a last resort or fails only after they have confirmed it.

// minBorrowTimeout is how long a request waits for a slot before it settles for one that its process has.
const minBorrowTimeout = 50 * time.Millisecond

// borrower is a request that waits for a slot of one peer.
type borrower struct {
	args   *PickArgs
	choice choice
	since  loadsync.WaitStart
	check  uint64        // the first check that begins after the request
	done   chan struct{} // closed once the request has a peer, or has none to wait for
}

// MustBorrowSlot reports whether Pick has failed only because the slot may be on another node, for which WaitForPeer waits.
func (a *PickArgs) MustBorrowSlot() bool { return a.borrower != nil }

// pickWithSlot is Pool.pick for an upstream with shared slots.
func (l *sharedLoad) pickWithSlot(p *Pool, a *PickArgs) *Peer {
	b := borrower{args: a, choice: p.choose(a), since: loadsync.WaitStart(a.Now), check: l.sentCheck + 1}
	if l.decide(&b) {
		return p.take(a, &b.choice)
	}
	a.borrower = new(b)
	return nil
}

// decide revises the choice of b, and reports whether the request need not wait.
func (l *sharedLoad) decide(b *borrower) bool {
	a := b.args
	p := a.pool
	if b.choice.sharedPeer().hasSlotFor(b.since) {
		return true
	}
	isOverdue := time.Duration(a.Now-int64(b.since)) >= minBorrowTimeout+4*l.delay()
	if !b.choice.isBound && (isOverdue || a.Now < l.preferOwnUntil) {
		if own := p.chooseOwn(a, b.since); p.isSubstitute(&b.choice, &own) {
			b.choice = own
			return true
		}
	}
	if !b.choice.sharedPeer().seemsFull() {
		return false
	}
	// A request that enters the queue by mistake gets its slot there.
	risksNothing := !b.choice.isBound && p.HasQueue() && p.backup == nil
	isConfirmed := l.finishedCheck >= b.check || risksNothing
	if isConfirmed || !b.choice.isBound {
		if free := p.chooseFree(a, b.since); isConfirmed || p.isSubstitute(&b.choice, &free) {
			b.choice = free
			l.requestReport(loadsync.Urgent)
			return free.sharedPeer().hasSlotFor(b.since)
		}
	}
	l.wantedCheck = max(l.wantedCheck, b.check)
	if !l.isChecking {
		l.requestReport(loadsync.Urgent)
	}
	return false
}

func (b *borrower) addClaim(n int32) {
	s := b.choice.sharedPeer()
	s.use.Claims += n
	s.updateForeignLoad()
}

// serveBorrowers reconsiders all waiting requests, each with only the claims of the older ones.
func (l *sharedLoad) serveBorrowers(now int64) {
	waiting := l.borrowers
	for _, b := range waiting {
		b.addClaim(-1)
	}
	l.borrowers = waiting[:0]
	for _, b := range waiting {
		l.serveOrAppend(b, now)
	}
	clear(waiting[len(l.borrowers):])
}

func (l *sharedLoad) serveOrAppend(b *borrower, now int64) {
	a := b.args
	a.Now = now
	if p := l.upstream.Pool(); p != a.pool {
		a.switchPool(p)
		b.choice = p.choose(a)
		l.requestReport(loadsync.Urgent)
	}
	if l.decide(b) {
		l.finishBorrowing(b)
		return
	}
	b.addClaim(1)
	l.borrowers = append(l.borrowers, b)
}

// serveFirstClaim gives a free slot of s to the oldest request that waits for it.
func (l *sharedLoad) serveFirstClaim(s *sharedPeer, now int64) {
	i := slices.IndexFunc(l.borrowers, func(b *borrower) bool { return b.choice.sharedPeer() == s })
	if b := l.borrowers[i]; s.hasSlotFor(b.since) {
		l.removeBorrower(i)
		l.serveOrAppend(b, now)
	}
}

func (l *sharedLoad) removeBorrower(i int) {
	l.borrowers[i].addClaim(-1)
	l.borrowers = slices.Delete(l.borrowers, i, i+1)
	l.requestReport(loadsync.MinPause)
}

// finishBorrowing wakes a request. If its wait was long relative to a request, the next ones prefer the slots that are here.
func (l *sharedLoad) finishBorrowing(b *borrower) {
	a := b.args
	if waited := time.Duration(a.Now - int64(b.since)); waited > l.meanDuration/10 && l.meanDuration > 0 {
		l.preferOwnUntil = a.Now + int64(min(8*waited, time.Second))
	}
	a.pool.take(a, &b.choice)
	l.requestReport(loadsync.MinPause)
	close(b.done)
}

// borrowSlot waits until the request has a peer, or all peers are known to be full. Then it returns nil.
func borrowSlot(a *PickArgs, w WaitOptions) (*Peer, error) {
	b := a.borrower
	a.borrower = nil
	b.done = make(chan struct{})
	s := a.pool.shared
	s.startBorrowing(b, w.Now())
	timer := time.NewTimer(loadsync.MaxWait)
	defer timer.Stop()
	var err error
	select {
	case <-b.done:
		return a.pickedPeer, nil
	case <-timer.C:
	case <-w.Done:
		err = ErrClientGone
	}
	s.cancelBorrowing(b)
	if a.pickedPeer != nil {
		return a.pickedPeer, nil
	}
	return nil, err
}

func (s *sharedPoolState) startBorrowing(b *borrower, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.load == nil { // a reload has removed sync
		b.args.pool.pick(b.args)
		close(b.done)
		return
	}
	s.load.serveOrAppend(b, now)
	s.load.requestReport(loadsync.Urgent)
}

func (s *sharedPoolState) cancelBorrowing(b *borrower) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.load == nil {
		return
	}
	if i := slices.Index(s.load.borrowers, b); i >= 0 {
		s.load.removeBorrower(i)
	}
}

// pickQueuedWithSlot is pickWithSlot for a queued request, which takes any slot that arrives unless it is bound to a peer that has one.
func (p *Pool) pickQueuedWithSlot(w *waiter) *Peer {
	a := w.args
	w.awaitedPeer = nil
	if a.hasStickyServer() || p.hashes() {
		c := p.chooseFree(a, w.since)
		if c.sharedPeer().hasSlotFor(w.since) {
			return p.take(a, &c)
		}
		if c.isBound {
			w.awaitedPeer = c.sharedPeer()
			return nil
		}
	}
	c := p.chooseOwn(a, w.since)
	return p.take(a, &c)
}
