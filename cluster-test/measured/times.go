package measured

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// minTrialsForP99 is the number of trials at which the p99 differs from the maximum.
const minTrialsForP99 = 100

// Times holds the durations of repeated trials.
type Times []time.Duration

// sorted returns a copy in ascending order.
func (t Times) sorted() Times { return slices.Sorted(slices.Values(t)) }

// Tail returns the p99, or the second-longest duration if there are fewer than 100 trials. It needs at least two.
func (t Times) Tail() time.Duration {
	if len(t) < minTrialsForP99 {
		return t.sorted()[len(t)-2]
	}
	return t.sorted()[(len(t)*99+99)/100-1]
}

// CheckTail fails the test if Tail exceeds goal.
func (t Times) CheckTail(tb testing.TB, what string, goal time.Duration) {
	tb.Helper()
	tb.Logf("%s: %s", what, t)
	if tail := t.Tail(); tail > goal {
		tb.Errorf("%s: %s in all trials but few, at most %s are allowed", what, tail, goal)
	}
}

// String returns the median, the p99 (given enough trials) and the maximum, in milliseconds.
func (t Times) String() string {
	s := t.sorted()
	p99 := ""
	if len(s) >= minTrialsForP99 {
		p99 = fmt.Sprintf("p99 %s, ", formatMillis(t.Tail()))
	}
	return fmt.Sprintf("median %s, %sworst %s", formatMillis(s[len(s)/2]), p99, formatMillis(s[len(s)-1]))
}

// formatMillis formats d in milliseconds, with one decimal below 10 ms.
func formatMillis(d time.Duration) string {
	ms := float64(d) / float64(time.Millisecond)
	if ms < 10 {
		return fmt.Sprintf("%.1f ms", ms)
	}
	return fmt.Sprintf("%.0f ms", ms)
}
