package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A reload requested during another one reads the files again and gets its own result.
func TestEachReloadHasItsOwnOutcome(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	unblock := make(chan struct{})
	building := make(chan struct{})
	h.prepare = func(n int) error {
		if n != 2 {
			return nil
		}
		close(building)
		<-unblock
		return errors.New("the first is broken")
	}
	n := h.run().node
	first := make(chan error, 1)
	second := make(chan error, 1)
	go func() { first <- reloadAs(n, "ann") }()
	<-building
	go func() { second <- reloadAs(n, "bob") }()
	h.stderr.wait(t, `control socket command from user "bob", reconfiguring`)
	close(unblock)
	if err := <-first; err == nil || err.Error() != "the first is broken" {
		t.Errorf("the first: %v", err)
	}
	if err := <-second; err != nil {
		t.Errorf("the second: %v", err)
	}
	if err := n.ReopenLogs("ann"); err != nil {
		t.Errorf("reopening: %v", err)
	}
	h.stop()
	if err := reloadAs(n, "ann"); !errors.Is(err, errShuttingDown) {
		t.Errorf("after the end: %v", err)
	}
}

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

func reloadAs(n *Node, user string) error {
	_, err := n.Reload(user)
	return err
}
