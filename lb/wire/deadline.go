package wire

import (
	"sync/atomic"
	"time"
)

// deadlines holds the read timeout, slow-read callback and interrupt flag of a Socket. They share one timer, the
// connection's read deadline. The timer is lazy: it is moved only if it would fire too late and is set again if it
// fired too early, so most requests never touch it.
type deadlines struct {
	deadline int64 // read deadline on the Now clock, or 0 for none
	timerAt  int64 // when the timer fires, or 0 if unset

	onSlowRead    func() // see OnSlowRead
	slowReadAt    int64  // when onSlowRead is due, or 0
	fireOnBlock   bool   // call onSlowRead as soon as a read blocks
	slowReadFired bool   // slowReadAt has passed

	interrupted atomic.Bool
}

// SetReadTimeout sets the deadline for all subsequent reads to d after now. A d of 0 means no timeout.
func (s *Socket) SetReadTimeout(now int64, d time.Duration) { s.deadline = deadlineAfter(now, d) }

// ReadDeadline returns the deadline set by SetReadTimeout, or 0 if there is none.
func (s *Socket) ReadDeadline() int64 { return s.deadline }

func deadlineAfter(now int64, d time.Duration) int64 {
	if d <= 0 {
		return 0
	}
	return now + int64(d)
}

// OnSlowRead arranges for f to be called once if the next read blocks for longer than after. f runs on the blocked
// goroutine, which then calls the Serve callback again; a nil f requests only that extra call. If after is 0, f is
// called as soon as a Read blocks, and never if data is already available.
func (s *Socket) OnSlowRead(now int64, after time.Duration, f func()) {
	s.onSlowRead, s.slowReadAt, s.fireOnBlock, s.slowReadFired = f, deadlineAfter(now, after), after == 0, false
}

// SlowReadFired reports whether the delay passed to the last OnSlowRead elapsed during a read.
func (s *Socket) SlowReadFired() bool { return s.slowReadFired }

// beginWait is called when a read is about to block.
func (s *Socket) beginWait() {
	if s.fireOnBlock {
		s.fireOnBlock = false
		s.onSlowRead()
		_ = s.Rearm() // fails only on a closed connection, where reads fail anyway
	}
}

// Interrupt makes the current or next blocking read fail with ErrInterrupted. It may be called from any goroutine.
func (s *Socket) Interrupt() {
	s.interrupted.Store(true)
	_ = s.conn.SetReadDeadline(expiredDeadline()) // fails only on a closed connection, where reads fail anyway
}

// expiredDeadline returns a time in the past, which unblocks a read immediately.
func expiredDeadline() time.Time { return time.Unix(1, 0) }

// earliestTime is the smallest Now value that does not mean "no deadline".
const earliestTime = 1

// ClearInterrupt discards an Interrupt that arrived too late to take effect. The timer then fires early for the next
// read.
func (s *Socket) ClearInterrupt() {
	if s.interrupted.Swap(false) {
		s.timerAt = earliestTime
	}
}

// InvalidateDeadline records that other code changed or cleared the connection's read deadline, so the next read must
// set it again.
func (s *Socket) InvalidateDeadline() { s.timerAt = 0 }

// Rearm resets the timer if it would fire too late. Every read calls it first. A Serve callback must call it after
// shortening a timeout, because its wait is still in progress.
func (s *Socket) Rearm() error {
	due := s.nextDeadline()
	if due == 0 || s.timerAt != 0 && s.timerAt <= due {
		return nil
	}
	return s.setTimer(due)
}

// nextDeadline returns the earlier of deadline and slowReadAt, or 0 if neither is set.
func (s *Socket) nextDeadline() int64 {
	if s.slowReadAt != 0 && (s.deadline == 0 || s.slowReadAt < s.deadline) {
		return s.slowReadAt
	}
	return s.deadline
}

func (s *Socket) setTimer(due int64) error {
	s.timerAt = due
	var at time.Time
	if due != 0 {
		at = started.Add(time.Duration(due))
	}
	err := s.conn.SetReadDeadline(at)
	if s.interrupted.Load() { // Interrupt's deadline may just have been overwritten
		err = s.conn.SetReadDeadline(expiredDeadline())
	}
	return err
}

// handleTimer handles an expired timer. It returns the error that ends the read, or nil to keep waiting.
func (s *Socket) handleTimer() error {
	if s.interrupted.Load() {
		return ErrInterrupted
	}
	now := Now()
	if s.deadline != 0 && now >= s.deadline {
		return ErrTimeout
	}
	if s.slowReadAt != 0 && now >= s.slowReadAt {
		s.slowReadAt, s.slowReadFired = 0, true
		if s.onSlowRead != nil {
			s.onSlowRead()
		}
		if s.interrupted.Load() {
			return ErrInterrupted
		}
	}
	return s.setTimer(s.nextDeadline())
}
