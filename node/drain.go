package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/failover/steering"
)

// setNodeDrain starts or stops directing clients to other nodes, for example before a reboot. The setting is not
// persisted.
func (l *mainLoop) setNodeDrain(on bool) error {
	switch {
	case l.drainDone != nil:
		return errShuttingDown
	case l.newProc.OwnsExclusiveResources():
		return errUpgrading
	case l.cluster == nil:
		return errors.New("this load balancer implementation does not support draining")
	case l.syncer.PortsClosedReason() != "":
		return errors.New("the node is not accepting clients yet: " + l.syncer.PortsClosedReason())
	}
	if on {
		l.speaker.WithdrawThen(func() { l.failover.SetDrained(true) })
	} else {
		l.failover.SetDrained(false)
	}
	l.cluster.AwaitMetaBroadcast()
	l.oldProc.NotifyDraining(on)
	return nil
}

// startGracefulShutdown starts a graceful shutdown, bounded by worker_shutdown_timeout. For shutdown_delay the node first keeps
// accepting clients while it reports itself as draining.
func (l *mainLoop) startGracefulShutdown() chan error {
	n := l.Node
	n.logger.logf(errorlog.Notice, "gracefully shutting down")
	if n.admin != nil {
		n.admin.Monitor.StopProblemLog()
	}
	delay := n.cfg.ShutdownDelay
	hadRoutes := n.speaker.WithdrawThen(n.failover.AnnounceShutdown)
	if hadRoutes {
		delay = max(delay, routeConvergenceDelay)
	}
	limit := n.cfg.WorkerShutdown
	done := make(chan error, 1)
	released := make(chan struct{})
	l.vipsReleased = released
	go func() {
		delayed := time.After(delay)
		n.failover.AwaitVIPRelease(n.shutdownStarted) // a closed port on a virtual IP would refuse clients that another node can serve
		limit = n.awaitKeptConnections(limit)
		close(released)
		select {
		case <-delayed:
		case <-n.shutdownStarted: // an immediate stop cuts shutdown_delay short
			return
		}
		ctx := context.Background()
		if limit > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, limit)
			defer cancel()
		}
		done <- n.tasks.Run("graceful shutdown", func() error { return n.balancer.Drain(ctx) })
	}()
	return done
}

// awaitKeptConnections serves the connections whose packets other nodes pass on. It takes worker_shutdown_timeout, and returns the rest
// of it. Both are 0 if there is no limit.
func (n *Node) awaitKeptConnections(limit time.Duration) (rest time.Duration) {
	if limit == 0 {
		n.failover.Steering().AwaitKeptConnections(n.shutdownStarted, steering.DefaultKeepLimit)
		return 0
	}
	began := time.Now()
	n.failover.Steering().AwaitKeptConnections(n.shutdownStarted, min(limit, steering.DefaultKeepLimit))
	return max(limit-time.Since(began), time.Millisecond)
}

// finishVIPHandover delays a stop while a graceful shutdown waits for another node to take a virtual IP or for its connections, because
// a supervisor sends SIGTERM after a fixed time that is meant for closed ports. A second stop ends the wait.
func (l *mainLoop) finishVIPHandover(commands <-chan Command) {
	if l.vipsReleased == nil {
		return
	}
	notice := time.After(time.Second)
	for {
		select {
		case <-l.vipsReleased:
			return
		case <-notice:
			l.logger.logf(errorlog.Notice, "serving until another node has taken the virtual IPs and their connections have ended; "+
				"send SIGTERM again to exit now")
		case cmd := <-l.controlCommands:
			sendResult(errShuttingDown, cmd.resultCh)
		case cmd, open := <-commands:
			if !open || cmd.Kind == Stop {
				return
			}
		}
	}
}

// logDrainResult logs the result of a graceful shutdown. Cutting off requests after worker_shutdown_timeout is not an
// error.
func (n *Node) logDrainResult(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) {
		n.logger.logf(errorlog.Notice, "worker_shutdown_timeout expired, closing the remaining connections: %s", err)
		return nil
	}
	n.logger.logf(errorlog.Alert, "%s", err)
	return fmt.Errorf("graceful shutdown: %w", err)
}
