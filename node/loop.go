package node

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/process/privsep"
	"github.com/weir-lb/weir/node/process/upgrade"
)

// mainLoop is the state of a serving node's command loop. Slow work (building a configuration, draining) runs in other
// goroutines, so a stop never waits.
type mainLoop struct {
	*Node
	reloadDone            chan *pendingConfig // the result of the reload in progress
	drainDone             chan error          // receives the result of a graceful shutdown; nil until one starts
	vipsReleased          chan struct{}       // closed when that shutdown no longer waits for a successor
	waitForQuitAfterDrain bool                // once connections have drained, do not exit until a Quit command arrives
	drainedAwaitingQuit   bool                // connections have drained, and the process waits for a Quit command

	newProc               *upgrade.NewProcess // nil unless an upgrade was started
	upgradeCommand        Command             // the command that started the upgrade in progress
	rejoinRetry           <-chan time.Time    // nil unless this process has yet to reopen its data directory after a failed upgrade
	stopOldProcessWaiters []chan<- error      // StopOldProcess commands waiting until the old process can no longer roll back the upgrade

	// These channels wait for the result of the running reload and of the one queued behind it. They are separate
	// because the files may change between the two.
	reloadWaiters, queuedReloadWaiters []chan<- error
	reloadQueued                       bool
}

// Errors for commands that cannot be executed.
var (
	errShuttingDown = errors.New("weir is shutting down")
	errUpgrading    = errors.New("a binary upgrade is in progress; retry when the new process is serving")
)

// runMainLoop handles commands one at a time until one stops the node. A panic fails only its command or reload, except
// during the handover of an upgrade: it is then unknown which process owns the sockets and the data directory.
func (n *Node) runMainLoop(commands <-chan Command) error {
	l := &mainLoop{Node: n}
	defer l.abortPendingCommands()
	startupDone := n.startupDone
	for {
		select {
		case <-startupDone:
			startupDone = nil
			n.logger.stopStderrOutput()
			n.alertOnError("cannot report readiness", n.tasks.Run("readiness notification", n.opts.OnReady))
		case cmd, open := <-commands:
			if open {
				l.tasks.Do("audit log", func() { l.auditSignal(&cmd) })
			} else {
				cmd = Command{Kind: Stop, Cause: "the node's command channel was closed"}
			}
			l.handleCommand(cmd)
			if cmd.Kind == Stop {
				l.finishVIPHandover(commands)
				n.logger.logf(errorlog.Notice, "exiting")
				return nil
			}
		case cmd := <-n.controlCommands:
			l.handleCommand(cmd)
		case request := <-l.sourceReloadsIfIdle():
			l.startSourceReload(request)
		case <-n.privsep.Done():
			n.logger.logf(errorlog.Alert, "%s", privsep.ErrExited)
			return privsep.ErrExited
		case pending := <-l.reloadDone:
			l.finishReload(pending)
		case m, open := <-l.newProc.Messages():
			l.newProc.HandleMessage(m, open)
		case <-l.newProc.Timeout():
			l.newProc.HandleTimeout()
		case err := <-l.newProc.HealthCheckResult():
			l.newProc.HandleHealthCheckResult(err)
		case <-l.rejoinRetryIfIdle():
			l.retryRejoin()
		case m, open := <-n.oldProc.Messages():
			l.handleOldProcessMessage(m, open)
		case err := <-l.drainDone:
			if l.waitForQuitAfterDrain {
				n.logger.logf(errorlog.Notice, "all client connections have closed; waiting for SIGQUIT to exit")
				l.drainedAwaitingQuit = true
				continue
			}
			n.logger.logf(errorlog.Notice, "exiting")
			return n.logDrainResult(err)
		}
	}
}

// isIdle reports whether no reload, upgrade or shutdown is in progress.
func (l *mainLoop) isIdle() bool {
	return l.reloadDone == nil && l.newProc == nil && l.drainDone == nil
}

// handleCommand starts executing a command, and fails it after a panic.
func (l *mainLoop) handleCommand(cmd Command) {
	err := l.tasks.Run("control command", func() error {
		l.startCommand(cmd)
		return nil
	})
	if err != nil {
		select {
		case cmd.resultCh <- err:
		default: // the command came from a signal, or already has its result
		}
	}
}

func (l *mainLoop) startCommand(cmd Command) {
	l.logger.logf(errorlog.Notice, "%s, %s", cmd.Cause, cmd.Kind.logText()) // the same format in which nginx logs a signal
	switch {
	case cmd.Kind == Stop && l.newProc != nil:
		l.newProc.Stop()
	case cmd.Kind == Stop && !l.oldProc.CanRollBack():
		// Also stop the old processes of earlier upgrades, unless one is waiting to roll back.
		l.signalEarlierProcesses(syscall.SIGTERM)
	case cmd.Kind == Upgrade:
		if err := l.startUpgrade(cmd); err != nil {
			l.logger.logf(errorlog.Error, "cannot upgrade: %s", err)
			l.auditUpgrade(&cmd, "", err)
			sendResult(err, cmd.resultCh)
		}
	case cmd.Kind == StopAccepting && l.newProc == nil:
		l.logger.logf(errorlog.Error, "ignoring SIGWINCH: no binary upgrade is in progress")
	case cmd.Kind == StopAccepting:
		l.waitForQuitAfterDrain = true
		l.newProc.SkipRollbackWindow()
	case cmd.Kind == Quit && l.waitForQuitAfterDrain:
		l.waitForQuitAfterDrain = false
		if len(l.drainDone) == 0 && l.drainedAwaitingQuit {
			l.drainDone <- nil
		}
	case cmd.Kind == Quit && l.newProc != nil:
		l.newProc.Quit()
	case cmd.Kind == Quit && l.drainDone == nil:
		if l.oldProc.CanRollBack() {
			l.oldProc.RollBack(l.returnResourcesToOldProcess)
		}
		l.drainDone = l.startGracefulShutdown()
	case cmd.Kind == Reload && l.newProc != nil:
		// This process cannot reload during an upgrade. A reload from the control socket is rejected. A SIGHUP is
		// forwarded to the new process, because its sender would not see an error.
		if cmd.resultCh != nil || !l.newProc.ForwardReload() {
			l.logger.logf(errorlog.Error, "not reconfiguring: %s", errUpgrading)
			sendResult(errUpgrading, cmd.resultCh)
		}
	case cmd.Kind == Reload && l.drainDone != nil:
		l.logger.logf(errorlog.Notice, "not reconfiguring: the process is shutting down")
		sendResult(errShuttingDown, cmd.resultCh)
	case cmd.Kind == Reload && l.reloadDone != nil:
		l.reloadQueued = true
		l.queuedReloadWaiters = append(l.queuedReloadWaiters, cmd.resultCh)
	case cmd.Kind == Reload:
		l.reloadDone = l.startReload()
		l.reloadWaiters = append(l.reloadWaiters, cmd.resultCh)
	case cmd.Kind == Drain || cmd.Kind == Undrain:
		sendResult(l.setNodeDrain(cmd.Kind == Drain), cmd.resultCh)
	case cmd.Kind == ReopenLogs:
		sendResult(l.ReopenLogs(), cmd.resultCh)
	case cmd.Kind == StopOldProcess:
		l.stopOldProcess(cmd)
	}
}

// finishReload applies the result of a reload and starts the queued one, if any. After a panic the reload fails, although parts of it
// may be in effect; only another reload completes it.
func (l *mainLoop) finishReload(pending *pendingConfig) {
	err := l.tasks.Run(reloadTaskName, func() error { return l.applyReload(pending, l.drainDone != nil) })
	l.crashGuard.EndLoad()
	l.tasks.Do(reloadTaskName, func() {
		if !pending.requestedBySource { // a source records its own events
			l.recordLifecycleEvent("configuration reload", err)
		}
		if err == nil && pending.candidate == nil {
			l.oldProc.NotifyReloaded()
		}
	})
	sendResult(err, l.reloadWaiters...)
	l.reloadDone = nil
	l.reloadWaiters = nil
	if l.reloadQueued && l.drainDone == nil {
		l.reloadDone = l.startReload()
		l.reloadWaiters = l.queuedReloadWaiters
		l.reloadQueued = false
		l.queuedReloadWaiters = nil
	}
}

// abortPendingCommands fails all waiting commands and discards a reload in progress.
func (l *mainLoop) abortPendingCommands() {
	sendResult(errShuttingDown, slices.Concat(l.reloadWaiters, l.queuedReloadWaiters, l.stopOldProcessWaiters)...)
	sendResult(errShuttingDown, l.upgradeCommand.resultCh)
	if l.reloadDone == nil {
		return
	}
	go func() {
		defer l.tasks.Recover("configuration load")
		if pending := <-l.reloadDone; pending.err == nil {
			// Discard the unapplied configuration; the error log that it opened stays open until the process exits.
			pending.generation.Discard()
		}
	}()
}

// sendResult sends a command's result to its waiters. Commands from signals have a nil channel.
func sendResult(result error, to ...chan<- error) {
	for _, done := range to {
		if done != nil {
			done <- result
		}
	}
}
