package transport

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueryTimeoutGrowsWithNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		responses := QueryAllWithin(t.Context(), time.Second, make([]int, 100), func(ctx context.Context, _ int) (int, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		})
		if took := time.Since(began); took != 2*time.Second || responses[99].Err == nil {
			t.Errorf("the queries ended after %v with %v, want 2s and an error", took, responses[99].Err)
		}
	})
}

// A process that waits for a CPU gets its ticks late, and misses those in between.
func TestMissedTicksExtendTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		awaitTicks(t.Context(), time.Tick(5*timeoutTick), 50)
		if took := time.Since(began); took != 250*timeoutTick {
			t.Errorf("waited %v, want %v", took, 250*timeoutTick)
		}
	})
}
