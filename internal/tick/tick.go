// Package tick aligns periodic work, so that an idle process wakes up once for all of it. A wakeup costs more CPU time than most of
// that work does.
package tick

import "time"

// Next returns a channel that receives at the next multiple of interval on the wall clock.
func Next(interval time.Duration) <-chan time.Time {
	return time.After(interval - time.Duration(time.Now().UnixNano())%interval)
}
