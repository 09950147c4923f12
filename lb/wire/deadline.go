package wire

import (
	"sync/atomic"
	"time"
)

// readDeadlines holds a Socket's read timeout, slow-read callback and interrupt flag. All three use one timer: the
// connection's read deadline. So that most requests never touch the timer, it is reset only if it would fire too late,
// or after it has fired too early.
type readDeadlines struct {
	readDeadline int64 // in nanoseconds, as returned by Now; 0 for no deadline
	timerFiresAt int64 // the read deadline currently set on the connection, or 0 if none

	onSlowRead           func() // callback set by OnSlowRead
	slowReadCallbackAt   int64  // when onSlowRead is due, or 0
	notifyWhenReadBlocks bool   // call onSlowRead as soon as a read blocks

	// tryReadBeforePolling tries the next read without the Go poller, and thus without the timer; the connection is a
	// lazilyPolledConn.
	tryReadBeforePolling bool

	interrupted atomic.Bool
}

// SetReadTimeout sets the deadline for all subsequent reads to d after now. A d of 0 means no timeout.
func (s *Socket) SetReadTimeout(now int64, d time.Duration) { s.readDeadline = deadlineAfter(now, d) }

// ReadDeadline returns the deadline set by SetReadTimeout, or 0 if there is none.
func (s *Socket) ReadDeadline() int64 { return s.readDeadline }

func deadlineAfter(now int64, d time.Duration) int64 {
	if d <= 0 {
		return 0
	}
	return now + int64(d)
}

// OnSlowRead arranges for f to be called once, on the reading goroutine, if the next read blocks for longer than after.
// At that time a running Socket.Serve also calls its callback again, even if f is nil. If after is 0, f is called as
// soon as a Read blocks, and not at all if data is already available.
func (s *Socket) OnSlowRead(now int64, after time.Duration, f func()) {
	s.onSlowRead = f
	s.slowReadCallbackAt = deadlineAfter(now, after)
	s.notifyWhenReadBlocks = after == 0
}

// CancelSlowReadCallback undoes OnSlowRead.
func (s *Socket) CancelSlowReadCallback() {
	s.onSlowRead = nil
	s.slowReadCallbackAt = 0
	s.notifyWhenReadBlocks = false
}

// SlowReadTimerRunning reports whether the delay passed to the last OnSlowRead is still running.
func (s *Socket) SlowReadTimerRunning() bool { return s.slowReadCallbackAt != 0 }

// notifyReadWillBlock is called when a read is about to block. It runs the OnSlowRead callback if that was set with a
// delay of 0.
func (s *Socket) notifyReadWillBlock() {
	if s.notifyWhenReadBlocks {
		s.notifyWhenReadBlocks = false
		s.onSlowRead()
		_ = s.RearmReadTimer() // fails only on a closed connection, where reads fail anyway
	}
}

// Interrupt makes the current or next blocking read fail with ErrInterrupted. It may be called from any goroutine.
func (s *Socket) Interrupt() {
	s.interrupted.Store(true)
	_ = s.conn.SetReadDeadline(expiredDeadline()) // fails only on a closed connection, where reads fail anyway
}

// expiredDeadline returns a time in the past, which unblocks a read immediately.
func expiredDeadline() time.Time { return time.Unix(1, 0) }

// minValidDeadline is the smallest timestamp on the Now clock that is a deadline; 0 means "no deadline".
const minValidDeadline = 1

// ClearInterrupt discards an Interrupt that arrived after the read had finished. The expired deadline that Interrupt
// set remains, so the next read wakes up once early.
func (s *Socket) ClearInterrupt() {
	if s.interrupted.Swap(false) {
		s.timerFiresAt = minValidDeadline
	}
}

// InvalidateCachedDeadline records that other code changed or cleared the connection's read deadline, so the next read must
// set it again.
func (s *Socket) InvalidateCachedDeadline() { s.timerFiresAt = 0 }

// RearmReadTimer resets the connection's read deadline if it would fire too late. Every read calls it first. A Serve
// callback that shortens a timeout must call it too, because Serve is still waiting with the old deadline.
func (s *Socket) RearmReadTimer() error {
	due := s.nextDeadline()
	if due == 0 || (s.timerFiresAt != 0 && s.timerFiresAt <= due) {
		return nil
	}
	return s.setTimer(due)
}

// nextDeadline returns the earlier of readDeadline and slowReadCallbackAt, or 0 if neither is set.
func (s *Socket) nextDeadline() int64 {
	if s.slowReadCallbackAt != 0 && (s.readDeadline == 0 || s.slowReadCallbackAt < s.readDeadline) {
		return s.slowReadCallbackAt
	}
	return s.readDeadline
}

func (s *Socket) setTimer(due int64) error {
	s.timerFiresAt = due
	var at time.Time
	if due != 0 {
		at = clockStart.Add(time.Duration(due))
	}
	err := s.conn.SetReadDeadline(at)
	if s.interrupted.Load() { // SetReadDeadline may have overwritten a concurrent Interrupt's expired deadline
		err = s.conn.SetReadDeadline(expiredDeadline())
	}
	return err
}

// handleTimer runs when the connection's read deadline fires, and calls the OnSlowRead callback if it is due. It
// returns the error that ends the read, or nil to keep waiting.
func (s *Socket) handleTimer() error {
	if s.interrupted.Load() {
		return ErrInterrupted
	}
	now := Now()
	if s.readDeadline != 0 && now >= s.readDeadline {
		return ErrTimeout
	}
	if s.slowReadCallbackAt != 0 && now >= s.slowReadCallbackAt {
		s.slowReadCallbackAt = 0
		if s.onSlowRead != nil {
			s.onSlowRead()
		}
		if s.interrupted.Load() {
			return ErrInterrupted
		}
	}
	return s.setTimer(s.nextDeadline())
}
