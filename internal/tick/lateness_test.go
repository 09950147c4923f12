package tick

import (
	"testing"
	"time"
)

func TestOnlyRepeatedLateWakeupsShowShortage(t *testing.T) {
	var l Lateness
	for _, step := range []struct {
		name    string
		delay   time.Duration
		wakeups int
		want    bool
	}{
		{"a busy machine", lateWakeup - 1, 20, false},
		{"one long pause", time.Minute, 1, false},
		{"more late wakeups", lateWakeup, 3, true},
		{"some in time", 0, 4, true},
		{"most in time", 0, 1, false},
	} {
		for range step.wakeups {
			l.record(step.delay)
		}
		if got := l.IsShortOfCPU(); got != step.want {
			t.Errorf("%s: short of CPU is %t, want %t", step.name, got, step.want)
		}
	}
}
