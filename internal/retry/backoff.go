// Package retry computes the delays between the attempts of an operation that fails.
package retry

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"
)

// Backoff describes delays that grow exponentially. It has no state: the caller keeps either the number of failures, for Delay, or
// the previous delay, for Next.
type Backoff struct {
	Min    time.Duration // the first delay
	Max    time.Duration // the longest delay, even if Min is longer
	Factor float64       // the ratio of a delay to the previous one; 0 means 2
	Jitter float64       // the largest fraction, from 0 to 1, by which Delay shortens a delay at random
}

// Delay returns the delay after a number of consecutive failures. A number below 1 counts as 1.
func (b Backoff) Delay(failures int) time.Duration {
	delay := b.Next(0)
	for ; failures > 1 && b.Next(delay) > delay; failures-- {
		delay = b.Next(delay)
	}
	return delay - time.Duration(rand.Float64()*b.Jitter*float64(delay))
}

// Next returns the delay that follows previous, without jitter. The first delay follows 0.
func (b Backoff) Next(previous time.Duration) time.Duration {
	next := float64(previous) * cmp.Or(b.Factor, 2)
	if next >= float64(b.Max) { // compared before the conversion, which could overflow
		return b.Max
	}
	return min(max(time.Duration(next), b.Min), b.Max)
}

// Until calls attempt until it returns true, and waits after each failure. It reports false if ctx ends first. It always makes
// one attempt.
func (b Backoff) Until(ctx context.Context, attempt func() bool) bool {
	for failures := 1; !attempt(); failures++ {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(b.Delay(failures)):
		}
	}
	return true
}

// Randomize returns between 0.5 and 1.5 times delay, so that nodes do not retry in step. Unlike Backoff.Jitter it keeps the mean.
func Randomize(delay time.Duration) time.Duration { return delay/2 + rand.N(delay+1) }
