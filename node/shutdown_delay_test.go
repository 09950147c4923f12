//go:build !race

// With the race detector, one use of synctest would put all the real-time clusters of this package on one thread; see
// cluster-test/scripts/race.sh.

package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Ports stay open during shutdown_delay, unless weir is stopped immediately.
func TestShutdownDelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const delay, timeout = 20 * time.Second, time.Hour
		start := time.Now()
		run := func() *harness {
			h := newHarness(t)
			h.cfg.ShutdownDelay = delay
			h.cfg.WorkerShutdown = timeout
			h.drain = func(ctx context.Context) error {
				if end, _ := ctx.Deadline(); time.Since(start) != delay || time.Until(end) != timeout {
					t.Errorf("the drain began after %s with %s left, want %s and %s", time.Since(start), time.Until(end), delay, timeout)
				}
				return nil
			}
			h.run().send(Quit)
			return h
		}
		stopped := run()
		waited := run()
		stopped.stop()
		if err := waited.waitExit(); err != nil {
			t.Errorf("Run: %v", err)
		}
		if got := stopped.recorded() + ", " + waited.recorded(); got != "prepare start close, prepare start drain close" {
			t.Errorf("calls: %s", got)
		}
	})
}
