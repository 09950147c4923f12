package wire

import (
	"sync/atomic"
	"time"
)

// deadlines is what ends a wait for bytes, or breaks into it. All of it works by one timer, the read deadline of the connection,
// which is lazy: it is moved when it would fire too late, and set anew when it has fired too early. So most requests leave it alone.
type deadlines struct {
	limit int64 // when the wait is to end, by Now; 0: never
	timer int64 // what the timer is set to; 0: nothing

	onPause func() // see OnPause
	pause   int64  // when it is due, 0: it is not
	atOnce  bool   // it is due when a wait begins
	paused  bool   // it has been

	interrupted atomic.Bool
}

// ReadWithin sets the time in which each following wait for bytes has to end, counted from now; 0 is no limit.
func (s *Socket) ReadWithin(now int64, d time.Duration) { s.limit = dueAt(now, d) }

// ReadUntil tells when the time ends that ReadWithin allows; 0: never.
func (s *Socket) ReadUntil() int64 { return s.limit }

func dueAt(now int64, d time.Duration) int64 {
	if d <= 0 {
		return 0
	}
	return now + int64(d)
}

// OnPause asks for one call of f when the wait for bytes that comes next lasts longer than after. f runs on the waiting goroutine,
// which then calls what it gave Serve once more; nil asks for that alone. With an after of 0 it is called as soon as a Read has to
// wait, and never if the bytes are there.
func (s *Socket) OnPause(now int64, after time.Duration, f func()) {
	s.onPause, s.pause, s.atOnce, s.paused = f, dueAt(now, after), after == 0, false
}

// Paused tells whether the wait for which OnPause was called last has lasted long enough.
func (s *Socket) Paused() bool { return s.paused }

// beginWait is called when a read has found nothing.
func (s *Socket) beginWait() {
	if s.atOnce {
		s.atOnce = false
		s.onPause()
		_ = s.Rearm() // fails only on a closed connection, whose waits end anyway
	}
}

// Interrupt ends a wait for bytes, now or the next one, with ErrInterrupted. It may be called from any goroutine.
func (s *Socket) Interrupt() {
	s.interrupted.Store(true)
	_ = s.conn.SetReadDeadline(longAgo()) // fails only on a closed connection, whose waits end anyway
}

// longAgo is a deadline that ends a wait at once.
func longAgo() time.Time { return time.Unix(1, 0) }

// past is the earliest time of Now that is not "never".
const past = 1

// ClearInterrupt forgets an Interrupt that came too late to end anything. The timer fires too early for the next wait.
func (s *Socket) ClearInterrupt() {
	if s.interrupted.Swap(false) {
		s.timer = past
	}
}

// DeadlineLost says that others have set the read deadline of the connection, or taken it away, so that the next wait must set it.
func (s *Socket) DeadlineLost() { s.timer = 0 }

// Rearm moves the timer if it would fire too late. Each wait begins with it; a Serve callback, whose wait goes on, calls it after
// it has made a limit shorter.
func (s *Socket) Rearm() error {
	due := s.due()
	if due == 0 || s.timer != 0 && s.timer <= due {
		return nil
	}
	return s.setTimer(due)
}

// due is the earlier of limit and pause; 0: there is neither.
func (s *Socket) due() int64 {
	if s.pause != 0 && (s.limit == 0 || s.pause < s.limit) {
		return s.pause
	}
	return s.limit
}

func (s *Socket) setTimer(due int64) error {
	s.timer = due
	var at time.Time
	if due != 0 {
		at = started.Add(time.Duration(due))
	}
	err := s.conn.SetReadDeadline(at)
	if s.interrupted.Load() { // its deadline may just have been overwritten
		err = s.conn.SetReadDeadline(longAgo())
	}
	return err
}

// timerFired decides what that means: the error with which the wait ends, or nil to wait on.
func (s *Socket) timerFired() error {
	if s.interrupted.Load() {
		return ErrInterrupted
	}
	now := Now()
	if s.limit != 0 && now >= s.limit {
		return ErrTimeout
	}
	if s.pause != 0 && now >= s.pause {
		s.pause, s.paused = 0, true
		if s.onPause != nil {
			s.onPause()
		}
		if s.interrupted.Load() {
			return ErrInterrupted
		}
	}
	return s.setTimer(s.due())
}
