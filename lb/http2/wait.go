package http2

import (
	"time"
)

// waiter lets one goroutine wait for a signal or a deadline. Its timer is lazy: a timer that would fire too early is
// left alone, because the caller rechecks its condition anyway.
type waiter struct {
	signal       chan struct{}
	timer        *time.Timer
	timerFiresAt int64 // monotonic time (wire.Now) at which the timer fires; 0 if it is stopped
}

func (w *waiter) init() {
	w.signal = make(chan struct{}, 1)
	w.timer = time.NewTimer(time.Hour)
	w.timer.Stop()
}

// wake signals the waiter. It may be called from any goroutine, even before the wait.
func (w *waiter) wake() {
	select {
	case w.signal <- struct{}{}:
	default: // a signal is already pending
	}
}

// reset discards a pending signal.
func (w *waiter) reset() {
	select {
	case <-w.signal:
	default:
	}
}

// sleep blocks until a signal arrives or deadline may have passed. A deadline of 0 means none.
func (w *waiter) sleep(now, deadline int64) {
	if deadline != 0 && (w.timerFiresAt == 0 || w.timerFiresAt > deadline) {
		w.timer.Reset(time.Duration(max(deadline-now, 0)))
		w.timerFiresAt = deadline
	}
	select {
	case <-w.signal:
	case <-w.timer.C:
		w.timerFiresAt = 0
	}
}

// earlierDeadline returns the earlier of two deadlines, where 0 means none.
func earlierDeadline(a, b int64) int64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}

// deadlineAfter returns now+d, or 0 if d means no timeout.
func deadlineAfter(now int64, d time.Duration) int64 {
	if d <= 0 {
		return 0
	}
	return now + int64(d)
}
