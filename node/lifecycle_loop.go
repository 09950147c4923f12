package node

import (
	"errors"
	"syscall"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/line"
)

// mainLoop is the state of a serving node's command loop. Slow work (building a configuration, draining) runs in other
// goroutines, so a stop never waits.
type mainLoop struct {
	*Node
	built          chan *pendingConfig // the result of the reload in progress
	drained        chan error          // the result of Drain
	stayAfterDrain bool                // after draining, wait for Quit
	idle           bool                // drained and waiting for Quit
	newProc        *newProcess         // nil unless an upgrade was started

	// Waiters for the reload in progress and for the one queued behind it, which may see different files.
	reloadWaiters, queuedWaiters []chan<- error
	reloadQueued                 bool
}

// Errors for commands that cannot be executed.
var (
	errShuttingDown  = errors.New("weir is shutting down")
	errUpgrading     = errors.New("another process takes the place of this one; tell it when it serves")
	errPrivsepExited = errors.New("the keeper, the process that has kept the rights of root for this one, was killed or has crashed: this one ends, too, start weir again")
)

// runMainLoop handles commands one at a time until one stops the node.
func (n *Node) runMainLoop(commands <-chan Command) error {
	c := &mainLoop{Node: n}
	defer c.abortPending()
	startupDone := n.startupDone
	for {
		select {
		case <-startupDone:
			startupDone = nil
			n.logger.stopEcho()
			if err := n.opts.Ready(); err != nil {
				n.logger.logf(errorlog.Alert, "%s", err)
			}
		case o, open := <-commands:
			if !open {
				o = Command{Kind: Stop, Cause: "no more orders"}
			}
			c.handleCommand(o)
			if o.Kind == Stop {
				n.logger.logf(errorlog.Notice, "exiting")
				return nil
			}
		case o := <-n.controlCommands:
			c.handleCommand(o)
		case <-n.privsep.done():
			n.logger.logf(errorlog.Alert, "%s", errPrivsepExited)
			return errPrivsepExited
		case built := <-c.built:
			c.finishReload(built)
		case m, open := <-c.newProcessMessages():
			c.handleNewProcessMessage(m, open)
		case <-c.stageTimeout():
			c.onStageTimeout()
		case err := <-c.watchResult():
			c.endWatch(err)
		case m, open := <-n.oldProcessMessages():
			n.handleOldProcessMessage(m, open)
		case err := <-c.drained:
			if c.stayAfterDrain {
				n.logger.logf(errorlog.Notice, "all clients have been served; waiting for a signal to end")
				c.idle = true
				continue
			}
			n.logger.logf(errorlog.Notice, "exiting")
			return n.drainResult(err)
		}
	}
}

// handleCommand starts executing a command.
func (c *mainLoop) handleCommand(o Command) {
	c.logCommand(o)
	switch {
	case o.Kind == Stop && c.newProc != nil && c.newProc.stage < stageWatching:
		c.abortUpgrade()
	case o.Kind == Stop && c.newProc != nil && c.newProc.stage == stageWatching: // the supervisor must learn the new PID before this process exits
		c.completeUpgrade()
	case o.Kind == Stop && c.newProc == nil && (c.oldProc == nil || c.oldProc.released): // otherwise the other process keeps running
		c.signalReplicas(syscall.SIGTERM)
	case o.Kind == Upgrade:
		c.startUpgrade(o)
	case o.Kind == Winch && c.newProc == nil:
		c.logger.logf(errorlog.Error, "no other process takes the place of this one, and so clients are taken as before")
	case o.Kind == Winch:
		c.stayAfterDrain = true
		c.quitAfterHandover()
	case o.Kind == Quit && c.stayAfterDrain:
		if c.stayAfterDrain = false; len(c.drained) == 0 && c.idle {
			c.drained <- nil
		}
	case o.Kind == Quit && c.newProc != nil && c.newProc.stage == stageStarting: // it has taken over nothing yet
		c.newProc.quitRequested = true
		c.newProc.kill()
	case o.Kind == Quit && c.newProc != nil && c.newProc.stage < stageDone:
		c.quitAfterHandover()
	case o.Kind == Quit && c.drained == nil:
		if c.oldProc != nil && !c.oldProc.released {
			c.handBack()
		}
		c.drained = c.drain()
	case o.Kind == Reload && c.newProc != nil:
		c.reloadDuringUpgrade(o)
	case o.Kind == Reload && c.drained != nil:
		c.logger.logf(errorlog.Notice, "not reconfiguring: the process is shutting down")
		sendResult(errShuttingDown, o.done)
	case o.Kind == Reload && c.built != nil:
		c.reloadQueued, c.queuedWaiters = true, append(c.queuedWaiters, o.done)
	case o.Kind == Reload:
		c.built, c.reloadWaiters = c.startReload(), append(c.reloadWaiters, o.done)
	case o.Kind == Drain || o.Kind == Up:
		sendResult(c.setNodeDrain(o.Kind == Drain), o.done)
	case o.Kind == Reopen:
		sendResult(c.reopenLogs(), o.done)
	case o.Kind == StopOld:
		c.stopOldProcess(o)
	}
}

// finishReload applies the result of a reload and starts the queued one, if any.
func (c *mainLoop) finishReload(built *pendingConfig) {
	err := c.applyReload(built, c.drained != nil)
	if err == nil {
		c.notifyStandby(line.Reloaded)
	}
	sendResult(err, c.reloadWaiters...)
	c.built, c.reloadWaiters = nil, nil
	if c.reloadQueued && c.drained == nil {
		c.built, c.reloadWaiters = c.startReload(), c.queuedWaiters
		c.reloadQueued, c.queuedWaiters = false, nil
	}
}

// abortPending fails all waiting commands and discards a reload in progress.
func (c *mainLoop) abortPending() {
	sendResult(errShuttingDown, append(c.reloadWaiters, c.queuedWaiters...)...)
	if c.newProc != nil && c.newProc.stage < stageDone {
		sendResult(errShuttingDown, c.newProc.command.done)
	}
	if c.oldProc != nil {
		sendResult(errShuttingDown, c.oldProc.stopWaiters...)
	}
	if c.built == nil {
		return
	}
	go func() {
		if built := <-c.built; built.err == nil {
			built.generation.Discard() // its log stays open until the process exits
		}
	}()
}

// sendResult sends a command's result to its waiters. Commands from signals have a nil channel.
func sendResult(outcome error, to ...chan<- error) {
	for _, done := range to {
		if done != nil {
			done <- outcome
		}
	}
}
