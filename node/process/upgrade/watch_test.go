package upgrade

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchProcess(t *testing.T) {
	t.Parallel()
	const period = time.Second
	for _, tt := range []struct {
		name      string
		hangsFrom time.Duration
		want      error
		elapsed   time.Duration
	}{
		{"responsive", time.Hour, nil, period},
		{"hangs at once", 0, context.DeadlineExceeded, newProcessProbeInterval + probeTimeout},
		{"hangs at the end", period, context.DeadlineExceeded, period + probeTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := monitorNewProcess(t.Context(), func(ctx context.Context) error {
				if time.Since(start) >= tt.hangsFrom {
					<-ctx.Done()
				}
				return ctx.Err()
			}, period)
			if elapsed := time.Since(start); err != tt.want || elapsed != tt.elapsed {
				t.Errorf("%s: got %v after %s, want %v after %s", tt.name, err, elapsed, tt.want, tt.elapsed)
			}
		})
	}
}
