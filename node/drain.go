package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
)

// setNodeDrain starts or stops directing clients to other nodes, for example before a reboot. The setting is not
// persisted.
func (l *mainLoop) setNodeDrain(on bool) error {
	b, ok := l.balancer.(interface{ SetDraining(on bool) })
	switch {
	case l.drainDone != nil:
		return errShuttingDown
	case l.newProc.OwnsExclusiveResources():
		return errUpgrading
	case !ok:
		return errors.New("this load balancer implementation does not support draining")
	case l.syncer.PortsClosedReason() != "":
		return errors.New("the node is not accepting clients yet: " + l.syncer.PortsClosedReason())
	}
	if on {
		l.speaker.WithdrawThen(func() { b.SetDraining(true) })
	} else {
		b.SetDraining(false)
	}
	l.cluster.SetDraining(on)
	l.oldProc.NotifyDraining(on)
	return nil
}

// startGracefulShutdown starts a graceful shutdown, bounded by worker_shutdown_timeout. For shutdown_delay the node first keeps
// accepting clients while it reports itself as draining.
func (n *Node) startGracefulShutdown() chan error {
	n.logger.logf(errorlog.Notice, "gracefully shutting down")
	delay := n.cfg.ShutdownDelay
	hadRoutes := n.speaker.WithdrawThen(n.syncer.AnnounceDrain)
	if hadRoutes {
		delay = max(delay, routeConvergenceDelay)
	}
	limit := n.cfg.WorkerShutdown
	done := make(chan error, 1)
	go func() {
		select {
		case <-time.After(delay):
		case <-n.shutdownStarted: // an immediate stop cuts shutdown_delay short
			return
		}
		n.cluster.AwaitVIPRelease(n.shutdownStarted) // a closed port on a virtual IP would refuse clients that another node can serve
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
