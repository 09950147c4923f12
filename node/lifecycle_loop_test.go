package node

import (
	"context"
	"errors"
	"testing"
	"time"
)

// A reload requested during another one reads the files again and gets its own result.
func TestEachReloadHasItsOwnOutcome(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	let, building := make(chan struct{}), make(chan struct{})
	h.prepare = func(n int) error {
		if n != 2 {
			return nil
		}
		close(building)
		<-let
		return errors.New("the first is broken")
	}
	n := h.run().node
	first, second := make(chan error, 1), make(chan error, 1)
	go func() { first <- n.Reload("ann") }()
	<-building
	go func() { second <- n.Reload("bob") }()
	h.stderr.wait(t, `asked by user "bob" at the control socket, reconfiguring`)
	close(let)
	if err := <-first; err == nil || err.Error() != "the first is broken" {
		t.Errorf("the first: %v", err)
	}
	if err := <-second; err != nil {
		t.Errorf("the second: %v", err)
	}
	if err := n.Reopen("ann"); err != nil {
		t.Errorf("reopening: %v", err)
	}
	h.stop()
	if err := n.Reload("ann"); !errors.Is(err, errShuttingDown) {
		t.Errorf("after the end: %v", err)
	}
}

// Ports stay open during shutdown_delay, unless weir is stopped immediately.
func TestShutdownDelay(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{20 * time.Millisecond, time.Hour} {
		h := newHarness(t)
		h.cfg.ShutdownDelay, h.cfg.WorkerShutdown = delay, time.Minute
		var ordered, drained time.Time
		h.drain = func(ctx context.Context) error {
			drained = time.Now()
			if end, _ := ctx.Deadline(); end.Sub(drained) < time.Minute-delay/2 {
				t.Errorf("worker_shutdown_timeout began before the ports closed")
			}
			return nil
		}
		h.run()
		ordered = time.Now()
		h.send(Quit)
		if delay == time.Hour {
			h.stop()
			continue
		}
		if err := h.waitExit(); err != nil || drained.Sub(ordered) < delay {
			t.Errorf("drained after %v, %v", drained.Sub(ordered), err)
		}
	}
}
