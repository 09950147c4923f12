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

// standBy starts the watch period: the new process serves, and this one is ready to roll back.
func (c *course) standBy() {
	h := c.heir
	h.limit.Stop()
	if h.reload {
		c.forwardReload()
	}
	if h.quits {
		c.stepDown()
		return
	}
	probe := c.replication().Ping
	if !h.replicated {
		client := &control.Client{Path: controlPath(c.cfg)}
		probe = func(context.Context) error {
			if !client.Answers(probeTimeout) {
				return context.DeadlineExceeded
			}
			return nil
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	stopFollowUp := h.part
	h.part = func() {
		cancel()
		stopFollowUp()
	}
	go func() { h.probed <- watchProcess(ctx, probe, h.watch) }()
}

// watchProcess returns nil if every probe succeeds, the last of which starts after the period.
func watchProcess(ctx context.Context, probe func(context.Context) error, period time.Duration) error {
	for end := time.Now().Add(period); ; {
		left := time.Until(end)
		if !pause(ctx, min(left, probeInterval)) {
			return ctx.Err()
		}
		limit, cancel := context.WithTimeout(ctx, probeTimeout)
		err := probe(limit)
		cancel()
		if err != nil || left <= probeInterval {
			return err
		}
	}
}

// watchResult returns the channel with the result of watchProcess, or nil outside the watch period.
func (c *course) watchResult() <-chan error {
	if c.heir == nil || c.heir.stage != watched {
		return nil
	}
	return c.heir.probed
}

// endWatch completes the upgrade or rolls it back.
func (c *course) endWatch(err error) {
	if err == nil {
		c.stepDown()
		return
	}
	c.heir.why = "it did not respond: " + err.Error()
	if errors.Is(err, context.DeadlineExceeded) {
		c.heir.why = fmt.Sprintf("it did not respond for %s and was killed", probeTimeout)
	}
	c.heir.kill() // which closes the connection to it
}

// reloadDuringUpgrade handles a reload that reaches the old process. A client of the control socket gets an error. The sender of a
// signal would not see one, so that reload is passed to whichever process goes on.
func (c *course) reloadDuringUpgrade(o Order) {
	h := c.heir
	if o.done != nil || h.stage == settled && h.said == nil {
		c.journal.logf(errorlog.Error, "not reconfiguring: %s", errUpgrading)
		tell(errUpgrading, o.done)
		return
	}
	if h.reload = true; h.stage >= watched {
		c.forwardReload()
	}
}

func (c *course) forwardReload() {
	pid := c.heir.told.After.PID
	c.journal.logf(errorlog.Notice, "passing the reload to the new process %d", pid)
	c.complain("passing the reload to the new process", syscall.Kill(pid, syscall.SIGHUP))
}
