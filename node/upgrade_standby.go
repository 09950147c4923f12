package node

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/control"
)

const (
	// probeInterval is how often the old process probes the new one during --watch.
	probeInterval = 250 * time.Millisecond
	// probeTimeout is how long the new process may be unresponsive before the upgrade is rolled back.
	probeTimeout = 5 * time.Second
)

// startWatch starts the watch period: the new process serves, and this one is ready to roll back.
func (c *mainLoop) startWatch() {
	h := c.newProc
	h.timer.Stop()
	if h.reloadPending {
		c.forwardReload()
	}
	if h.quitRequested {
		c.completeUpgrade()
		return
	}
	probe := c.replication().Ping
	if !h.replicated {
		client := &control.Client{Path: controlPath(c.cfg)}
		probe = func(context.Context) error {
			if !client.IsResponsive(probeTimeout) {
				return context.DeadlineExceeded
			}
			return nil
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	stopFollowUp := h.cancelBackground
	h.cancelBackground = func() {
		cancel()
		stopFollowUp()
	}
	go func() { h.watchDone <- watchProcess(ctx, probe, h.watch) }()
}

// watchProcess returns nil if every probe succeeds, the last of which starts after the period.
func watchProcess(ctx context.Context, probe func(context.Context) error, period time.Duration) error {
	for end := time.Now().Add(period); ; {
		remaining := time.Until(end)
		if !sleepCtx(ctx, min(remaining, probeInterval)) {
			return ctx.Err()
		}
		limit, cancel := context.WithTimeout(ctx, probeTimeout)
		err := probe(limit)
		cancel()
		if err != nil || remaining <= probeInterval {
			return err
		}
	}
}

// watchResult returns the channel with the result of watchProcess, or nil outside the watch period.
func (c *mainLoop) watchResult() <-chan error {
	if c.newProc == nil || c.newProc.stage != stageWatching {
		return nil
	}
	return c.newProc.watchDone
}

// endWatch completes the upgrade or rolls it back.
func (c *mainLoop) endWatch(err error) {
	if err == nil {
		c.completeUpgrade()
		return
	}
	c.newProc.failure = "it did not respond: " + err.Error()
	if errors.Is(err, context.DeadlineExceeded) {
		c.newProc.failure = fmt.Sprintf("it did not respond for %s and was killed", probeTimeout)
	}
	c.newProc.kill() // closes the handover connection
}

// reloadDuringUpgrade handles a reload that reaches the old process. A client of the control socket gets an error. The sender of a
// signal would not see one, so that reload is passed to whichever process goes on.
func (c *mainLoop) reloadDuringUpgrade(o Command) {
	h := c.newProc
	if o.done != nil || h.stage == stageDone && h.messages == nil {
		c.logger.logf(errorlog.Error, "not reconfiguring: %s", errUpgrading)
		sendResult(errUpgrading, o.done)
		return
	}
	if h.reloadPending = true; h.stage >= stageWatching {
		c.forwardReload()
	}
}

func (c *mainLoop) forwardReload() {
	pid := c.newProc.result.After.PID
	c.logger.logf(errorlog.Notice, "passing the reload to the new process %d", pid)
	c.alertOnError("passing the reload to the new process", syscall.Kill(pid, syscall.SIGHUP))
}
