package upstream

import (
	"time"

	"github.com/weir-lb/weir/lb/loadsync"
)

// A slot is unused while it moves, so a strict order across the nodes would waste much of a fast server's time. A process may therefore
// reuse its slots out of turn for a while after it has received one.
const (
	minTenure          = 30 * time.Millisecond
	tenureInRoundTrips = 20
	// maxOvertakingInTenures limits how much longer the request of another node may have waited.
	maxOvertakingInTenures = 8
)

// slotState is the part of a sharedLoad for max_conns. borrow.go has the requests that wait briefly for a slot.
type slotState struct {
	hasLimits      bool
	borrowers      []*borrower // oldest first
	preferOwnUntil int64       // see sharedLoad.finishBorrowing

	received       int64 // slots from the current coordinator
	reportedDemand int64

	// The numbers of checks; see loadsync.ZoneReport.Check.
	wantedCheck, sentCheck, finishedCheck uint64
	isChecking                            bool
}

// BorrowsSlots reports whether a request may have to wait for a slot that another node holds.
func (p *Pool) BorrowsSlots() bool {
	if !p.sharesLoad {
		return false
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	return p.shared.borrowsSlots()
}

func (s *sharedPoolState) borrowsSlots() bool { return s.load != nil && s.load.hasLimits }

// hasSlotFor reports whether a request that has waited since the given time can start now. s may be nil.
func (s *sharedPeer) hasSlotFor(since loadsync.WaitStart) bool {
	if s == nil || s.use.Limit == 0 {
		return true
	}
	return s.use.Active < min(s.account.Held, s.use.Limit) && s.isTurnOf(since)
}

func (s *sharedPeer) isTurnOf(since loadsync.WaitStart) bool {
	overtaking := time.Duration(since - s.account.OthersSince)
	if overtaking <= 0 {
		return true
	}
	tenure := minTenure + tenureInRoundTrips*s.load.status.RoundTrip
	return overtaking <= maxOvertakingInTenures*tenure && time.Duration(s.load.upstream.now()-s.account.LentAt) <= tenure
}

// seemsFull reports whether all slots of the cluster are in use or claimed, as far as this process knows. s may be nil.
func (s *sharedPeer) seemsFull() bool {
	return s != nil && s.use.Limit > 0 && s.use.Active+s.use.Claims >= min(s.account.Capacity, s.use.Limit)
}

// owesSlot reports whether another process waits for a slot that this one does not use.
func (s *sharedPeer) owesSlot() bool {
	return s.account.OthersSince != loadsync.NotWaiting && s.account.Held > s.use.Active
}

// passSlotOn offers a slot that has become free to those who wait for it. A queued request is woken by the caller.
func (s *sharedPeer) passSlotOn(now int64) {
	if s.use.Claims > 0 {
		s.load.serveFirstClaim(s, now)
	}
	if s.owesSlot() && s.load.poolState.queue.first == nil {
		s.load.requestReport(loadsync.Urgent)
	}
}

// queueChanged is called when a request has entered or left the queue, or has found no slot. l may be nil.
func (l *sharedLoad) queueChanged() {
	if l == nil || !l.hasLimits {
		return
	}
	l.requestReport(loadsync.MinPause)
	first := l.poolState.queue.first
	if first != nil && first.notified { // it is about to try
		return
	}
	for _, s := range l.peers {
		if s.owesSlot() {
			l.requestReport(loadsync.Urgent)
			return
		}
	}
}

func (l *sharedLoad) resetSlots() {
	l.received = 0
	l.reportedDemand = 0
	l.isChecking = false
	for _, s := range l.peers {
		s.account.Reset()
	}
}

// reportSlots returns the slots that others wait for, and asks for those that are missing. It reports whether r must be sent.
func (l *sharedLoad) reportSlots(r *loadsync.ZoneReport, now int64) bool {
	queued := l.markWantedPeers()
	for _, s := range l.peers {
		if s.isObsolete() {
			s.use.Limit = 0
		}
		if s.owesSlot() {
			needed := s.use.Active
			if s.use.Queued && s.isTurnOf(s.since) {
				needed += queued
			}
			s.account.Held = min(s.account.Held, needed)
		}
		r.Slots = s.account.AppendReport(r.Slots, s.use, s.since, now, l.status)
	}
	if queued > 0 {
		r.Demand = l.received + int64(queued)
	}
	if !l.isChecking && l.wantedCheck > l.finishedCheck {
		l.isChecking = true
		l.sentCheck++
		r.Check = l.sentCheck
	}
	isDue := len(r.Slots) > 0 || r.Check != 0 || r.Demand != l.reportedDemand
	l.reportedDemand = r.Demand
	if queued == 0 && len(l.borrowers) == 0 {
		return isDue
	}
	l.requestReport(minBorrowTimeout)
	return isDue || now-l.reportedAt >= int64(loadsync.KeepAlive)
}

// markWantedPeers notes for each peer whether and since when a request waits for it. It returns how many slots the queue can use.
func (l *sharedLoad) markWantedPeers() (queued int32) {
	for _, s := range l.peers {
		s.use.Queued = false
		s.since = loadsync.NotWaiting
	}
	for _, b := range l.borrowers {
		s := b.choice.sharedPeer()
		s.since = min(s.since, b.since)
	}
	q := &l.poolState.queue
	if q.first == nil || !l.hasLimits {
		return 0
	}
	return l.upstream.Pool().markPeersForQueue(l.upstream.now() / int64(time.Second))
}

// markPeersForQueue marks the peers that serveQueue could give to a request if they had a slot, and returns how many slots it can use.
func (p *Pool) markPeersForQueue(now int64) (queued int32) {
	q := &p.shared.queue
	isBlocked := false
	takesAnySlot := false
	for w := q.first; w != nil && (!isBlocked || p.IsSticky()); w = w.next {
		if w.args.pool != p {
			w.args.switchPool(p)
		}
		switch {
		case w.isHeld || isBlocked:
			if p.markStickyServerFor(w, now) {
				queued++
			}
		case w.awaitedPeer != nil:
			w.awaitedPeer.markQueued(w)
			queued++
		default:
			p.markPeersFor(w, now)
			takesAnySlot = true
		}
		isBlocked = isBlocked || w.blocksOthers()
	}
	if takesAnySlot {
		return int32(q.length)
	}
	return queued
}

// markStickyServerFor is markPeersFor for a request that can get only its sticky server. It reports whether a slot there would help.
func (p *Pool) markStickyServerFor(w *waiter, now int64) (isMarked bool) {
	a := w.args
	own := p.findStickyBackend(a)
	for _, i := range own.indexes() {
		s := own.group.records[i].shared
		if s == nil || s.isFullOfStalledRequests() {
			continue
		}
		if own.mayTry(a, i) && own.group.peers[i].admitsSticky(a, now) {
			s.markQueued(w)
			isMarked = true
		}
	}
	return isMarked
}

// markPeersFor marks the peers that a queued request could use if it had a slot.
func (p *Pool) markPeersFor(w *waiter, now int64) {
	a := w.args
	usesEjected := len(p.ejectedPeers) > 0 && !p.hasBusyPeer(a, now)
	for _, g := range p.groups() {
		for i, r := range g.records {
			if r.shared == nil || r.shared.use.Queued || r.shared.isFullOfStalledRequests() {
				continue
			}
			switch reason := p.skipReason(g, i, a, now); {
			case reason == ReasonEjected && usesEjected:
				r.shared.markQueued(w)
			case a.usingBackups && g == p.primary:
			case reason == ReasonNotPreferred || reason == ReasonMaxConns:
				r.shared.markQueued(w)
			}
		}
	}
}

// isFullOfStalledRequests reports whether requests that no longer count keep this process from using a further slot.
func (s *sharedPeer) isFullOfStalledRequests() bool {
	active := s.record.hotState.activeConns
	return active > s.use.Active && active >= s.use.Limit
}

func (s *sharedPeer) markQueued(w *waiter) {
	s.use.Queued = true
	s.since = min(s.since, w.since)
}

func (l *sharedLoad) applySlots(u *loadsync.ZoneUpdate, now int64) {
	for _, update := range u.Slots {
		l.received += int64(update.Lent)
		if s := l.peerByKey[update.Key]; s != nil {
			s.account.Apply(update, now, l.status)
		}
	}
	if u.Checked != 0 {
		l.finishedCheck = u.Checked
		l.isChecking = false
	}
	l.serveBorrowers(now)
	q := &l.poolState.queue
	if len(u.Slots) > 0 {
		q.notify(q.first)
	}
	for _, update := range u.Slots {
		if s := l.peerByKey[update.Key]; s != nil {
			s.passSlotOn(now)
		}
	}
}
