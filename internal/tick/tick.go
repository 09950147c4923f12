// Package tick waits for time to pass. It aligns periodic work, so that an idle process wakes up once for all of it. A wakeup costs more
// CPU time than most of that work does.
package tick

import (
	"context"
	"time"
)

// Next returns a channel that receives at the next multiple of interval on the wall clock.
func Next(interval time.Duration) <-chan time.Time { return time.After(untilNext(interval)) }

// Await waits until the next multiple of interval on the wall clock. It returns false if ctx is done first.
func Await(ctx context.Context, interval time.Duration) bool { return Sleep(ctx, untilNext(interval)) }

func untilNext(interval time.Duration) time.Duration {
	return interval - time.Duration(time.Now().UnixNano())%interval
}

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
