package tick

import (
	"context"
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	// lateWakeup is a delay that a machine with spare CPU time does not cause.
	lateWakeup = 150 * time.Millisecond
	// minLateWakeups of the last eight show a lasting shortage. One long pause, as of a migrating virtual machine, does not.
	minLateWakeups = 4
)

// Lateness observes how late a periodic goroutine wakes up. The zero value is ready to use.
type Lateness struct {
	recent atomic.Uint32 // one bit per wakeup, the latest first
}

// Await is the function Await. Only one goroutine may call it.
func (l *Lateness) Await(ctx context.Context, interval time.Duration) bool {
	wait := untilNext(interval)
	began := time.Now()
	ok := Sleep(ctx, wait)
	l.record(time.Since(began) - wait)
	return ok
}

func (l *Lateness) record(delay time.Duration) {
	recent := l.recent.Load() << 1
	if delay >= lateWakeup {
		recent |= 1
	}
	l.recent.Store(recent)
}

// IsShortOfCPU reports whether the process has repeatedly waited for a CPU. It is safe for concurrent use.
func (l *Lateness) IsShortOfCPU() bool {
	return bits.OnesCount8(uint8(l.recent.Load())) >= minLateWakeups
}
