package loadsync

import (
	"math"
	"time"
)

// WaitStart is when a request began to wait, in nanoseconds on the clock of one process.
type WaitStart int64

// NotWaiting is later than any other WaitStart.
const NotWaiting WaitStart = math.MaxInt64 / 4

// waitResolution is the smallest change of a WaitStart that is worth a message.
const waitResolution = WaitStart(10 * time.Millisecond)

// waitStartOf reverses WaitStart.age on the receiver's clock.
func waitStartOf(age time.Duration, now int64) WaitStart {
	if age <= 0 {
		return NotWaiting
	}
	return WaitStart(now - int64(age))
}

func (w WaitStart) age(now int64) time.Duration {
	if w == NotWaiting {
		return 0
	}
	return time.Duration(max(1, now-int64(w)))
}

func (w WaitStart) differsFrom(other WaitStart) bool { return max(w-other, other-w) >= waitResolution }

// Account holds the slots that a member has borrowed for one server. Reset prepares it.
type Account struct {
	Key Key
	// Held counts the slots, used or not. The member returns slots by lowering it.
	Held int32
	// LentAt is when the last slot arrived.
	LentAt int64
	// Capacity is the limit, less the requests that the other members last reported.
	Capacity int32
	// OthersSince is when the oldest request of another member began to wait for the server.
	OthersSince WaitStart

	reportedHeld  int32
	reportedUse   Use
	reportedSince WaitStart
	openedSeq     uint64 // the report that has introduced the account
}

// Reset forgets what was exchanged with the coordinator, and keeps the slots.
func (a *Account) Reset() {
	*a = Account{Key: a.Key, Held: a.Held, Capacity: math.MaxInt32, OthersSince: NotWaiting, reportedSince: NotWaiting}
}

// AppendReport appends a report for the server if anything has changed. since belongs to the oldest request that waits for it.
func (a *Account) AppendReport(list []SlotReport, use Use, since WaitStart, now int64, s Status) []SlotReport {
	if use.Limit == 0 {
		if a.openedSeq != 0 {
			list = append(list, SlotReport{Key: a.Key})
			a.Reset()
		}
		a.Held = 0
		return list
	}
	a.Held = max(a.Held, use.Active) // some requests may be older than the limit
	if use == a.reportedUse && a.Held == a.reportedHeld && !since.differsFrom(a.reportedSince) {
		return list
	}
	if a.openedSeq == 0 {
		a.openedSeq = s.seq
	}
	list = append(list, SlotReport{Key: a.Key, Use: use, HeldDelta: a.Held - a.reportedHeld, Waiting: since.age(now)})
	a.reportedHeld = a.Held
	a.reportedUse = use
	a.reportedSince = since
	return list
}

// Apply receives an update for the server.
func (a *Account) Apply(u SlotUpdate, now int64, s Status) {
	if a.openedSeq == 0 || s.seq < a.openedSeq { // u is for an earlier account, whose slots the coordinator takes back
		return
	}
	if u.Lent > 0 {
		a.LentAt = now
	}
	a.Held += u.Lent
	a.reportedHeld += u.Lent
	a.Capacity = u.Capacity
	a.OthersSince = waitStartOf(u.Waiting, now)
}
