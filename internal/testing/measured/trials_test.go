package measured

import (
	"testing"
	"time"
)

// TestRepeat checks that a trial delayed by CPU contention is repeated, and a slow one is not.
func TestRepeat(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	calm := func(took time.Duration) Trial { return Trial{Elapsed: took, CPUWait: ms} }
	late := func(took time.Duration) Trial { return Trial{Elapsed: took, CPUWait: took} }
	for _, tt := range []struct {
		name   string
		trials []Trial // the last one repeats
		made   int
		near   time.Duration
	}{
		{"quick", []Trial{calm(10 * ms)}, 4, 10 * ms},
		{"slow by itself", []Trial{calm(300 * ms)}, 4, 300 * ms},
		{"one late", []Trial{calm(10 * ms), late(900 * ms), calm(20 * ms)}, 5, 20 * ms},
		{"busy for a while", []Trial{late(500 * ms), late(600 * ms), late(700 * ms), calm(20 * ms)}, 7, 20 * ms},
		{"busy and slow by itself", []Trial{late(500 * ms)}, 12, 500 * ms},
		{"waited, but not for so long", []Trial{{Elapsed: 300 * ms, CPUWait: 150 * ms}}, 4, 300 * ms},
	} {
		made := 0
		got := RunTrials(4, 100*ms, func() Trial {
			made++
			return tt.trials[min(made, len(tt.trials))-1]
		})
		if made != tt.made || len(got) != 4 || got.TailLatency() != tt.near {
			t.Errorf("%s: %d trials, %s; want %d, near %s", tt.name, made, got, tt.made, tt.near)
		}
	}
}
