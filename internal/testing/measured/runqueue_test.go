package measured

import (
	"testing"
	"time"
)

func TestParseRunqueueWait(t *testing.T) {
	t.Parallel()
	if d := parseRunqueueWait("123456 789 10\n"); d != 789 {
		t.Errorf("waited %d ns", d)
	}
	for _, bad := range []string{"", "1", "1 x 2"} {
		if d := parseRunqueueWait(bad); d != 0 {
			t.Errorf("%q: %d ns", bad, d)
		}
	}
}

func TestExitedThreadsDoNotLowerRunqueueWait(t *testing.T) {
	t.Parallel()
	earlier := RunqueueWaits{"exits": time.Minute, "stays": time.Second, "ID is reused": time.Minute}
	now := RunqueueWaits{"stays": 3 * time.Second, "starts": time.Second, "ID is reused": 0}
	if got := now.Since(earlier); got != 3*time.Second {
		t.Errorf("waited %v, want 3s", got)
	}
}
