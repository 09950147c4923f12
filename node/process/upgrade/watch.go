package upgrade

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
)

const (
	// newProcessProbeInterval is how often the old process probes the new one during --watch.
	newProcessProbeInterval = 250 * time.Millisecond
	// probeTimeout is how long the new process may be unresponsive before the upgrade is rolled back.
	probeTimeout = 5 * time.Second
)

// startRollbackWindow starts the upgrade's --watch period, in which the new process serves and this one stays ready to
// roll back.
func (p *NewProcess) startRollbackWindow() {
	p.stageTimer.Stop()
	if p.reloadPending {
		p.ForwardReload()
	}
	if p.quitRequested {
		p.commitUpgrade()
		return
	}
	monitor := func() error {
		return monitorNewProcess(p.backgroundCtx, p.opts.Replication.Ping, p.opts.RollbackWindow)
	}
	go func() { p.healthCheckResult <- p.opts.Tasks.Run("upgrade", monitor) }()
}

// monitorNewProcess probes the new process throughout the watch period and once at its end. It returns the first probe
// error, or nil.
func monitorNewProcess(ctx context.Context, probe func(context.Context) error, period time.Duration) error {
	for end := time.Now().Add(period); ; {
		remaining := time.Until(end)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(min(remaining, newProcessProbeInterval)):
		}
		limit, cancel := context.WithTimeout(ctx, probeTimeout)
		err := probe(limit)
		cancel()
		if err != nil || remaining <= newProcessProbeInterval {
			return err
		}
	}
}

// HealthCheckResult returns the channel that delivers the result of probing the new process, to be passed to
// HandleHealthCheckResult.
func (p *NewProcess) HealthCheckResult() <-chan error {
	if p == nil || p.stage != stageRollbackWindow {
		return nil
	}
	return p.healthCheckResult
}

// HandleHealthCheckResult completes the upgrade if the new process passed its probes (err is nil), and otherwise rolls
// it back.
func (p *NewProcess) HandleHealthCheckResult(err error) {
	if err == nil {
		p.commitUpgrade()
		return
	}
	p.failureReason = "the new process did not respond: " + err.Error()
	if errors.Is(err, context.DeadlineExceeded) {
		p.failureReason = fmt.Sprintf("the new process did not respond for %s and was killed", probeTimeout)
	}
	p.kill() // killing the process closes the handover connection, which starts the rollback
}

// ForwardReload arranges for whichever process survives the upgrade to reload its configuration. It returns false if
// the upgrade is complete and the new process has since exited.
func (p *NewProcess) ForwardReload() bool {
	if p.stage == stageDone && p.messages == nil {
		return false
	}
	p.reloadPending = true
	if p.stage >= stageRollbackWindow {
		p.opts.Log.Logf(errorlog.Notice, 0, "forwarding the reload to new process %d", p.remoteHello.PID)
		if err := syscall.Kill(p.remoteHello.PID, syscall.SIGHUP); err != nil {
			p.opts.Log.Logf(errorlog.Alert, 0, "failed to forward the reload to new process %d: %s", p.remoteHello.PID, err)
		}
	}
	return true
}
