package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/line"
)

// Node is one weir instance. Run must be called only once.
type Node struct {
	opts           Options
	logs           *errorlog.Set
	logger         *nodeLogger
	balancer       Balancer
	resources      *clusterResources
	control        *control.Socket // nil without a control socket
	cluster        *cluster        // nil unless the balancer is a dataPlane
	privsep        *privsepClient  // nil if the process keeps its initial privileges
	oldProc        *oldProcess     // nil unless started by an upgrade
	cfg            *config.Config
	pidFile        string
	profile        io.Closer        // nil unless pprof is served
	inheritedState *consensus.State // the old process's committed state if there is no data directory, or nil
	controlFile    ownedFile        // the control socket, if it is next to the pid file

	upgrader        *upgrader
	controlCommands chan Command    // from the control socket
	startupDone     <-chan struct{} // closed when the client ports open, or are known to stay closed
	generation      uint64          // number of the active generation, from 1
	stopping        chan struct{}   // closed when commands are no longer handled
	closed          chan struct{}   // closed when all components have stopped
	background      sync.WaitGroup
	stops           []stopHook // in start order
}

// stopHook stops one component.
type stopHook struct {
	name string // for error messages
	run  func() error
}

// New returns a node that has not started.
func New(o Options) (*Node, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	n := &Node{opts: o, controlCommands: make(chan Command), stopping: make(chan struct{}), closed: make(chan struct{})}
	n.logs = errorlog.NewSet(errorlog.Options{Stderr: o.Stderr, Open: func(path string) (*os.File, error) { return n.privsep.openLog(path) }})
	n.logger = openNodeLogger(&o, n.logs)
	n.upgrader = newUpgrader(n)
	return n, nil
}

// Run starts the node and handles commands until one stops it or the channel is closed. It logs any error before
// returning it.
func (n *Node) Run(commands <-chan Command) error {
	defer n.shutdown()
	if err := n.start(); err != nil {
		n.reportStartFailure(err)
		n.logger.logLoadError(&n.opts, err)
		return err
	}
	return n.runMainLoop(commands)
}

// logCommand logs a command as nginx logs a signal.
func (n *Node) logCommand(o Command) {
	n.logger.logf(errorlog.Notice, "%s, %s", o.Cause, o.Kind.logText())
}

// drain starts a graceful shutdown, bounded by worker_shutdown_timeout. For shutdown_delay the node first keeps
// accepting clients while it reports itself as draining.
func (n *Node) drain() chan error {
	n.logger.logf(errorlog.Notice, "gracefully shutting down")
	n.cluster.announceDrain()
	delay, limit := n.cfg.ShutdownDelay, n.cfg.WorkerShutdown
	done := make(chan error, 1)
	go func() {
		select {
		case <-time.After(delay):
		case <-n.stopping: // immediate stop
			return
		}
		ctx, cancel := context.Background(), context.CancelFunc(func() {})
		if limit > 0 {
			ctx, cancel = context.WithTimeout(ctx, limit)
		}
		defer cancel()
		done <- n.balancer.Drain(ctx)
	}()
	return done
}

// drainResult logs the result of a graceful shutdown. Cutting off requests after worker_shutdown_timeout is not an
// error.
func (n *Node) drainResult(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) {
		n.logger.logf(errorlog.Notice, "worker_shutdown_timeout is over, closing what is left: %s", err)
		return nil
	}
	n.logger.logf(errorlog.Alert, "%s", err)
	return fmt.Errorf("shutting down: %w", err)
}

// reopenLogs reopens the log files (USR1).
func (n *Node) reopenLogs() error {
	n.logger.logf(errorlog.Notice, "reopening logs")
	err := n.logs.Reopen()
	if err != nil {
		n.logger.logError(errorlog.Emerg, err)
	}
	n.recordCrashes(n.cfg)
	n.signalReplicas(syscall.SIGUSR1)
	if n.oldProcessMessages() != nil {
		_ = n.oldProc.conn.Send(line.Reopen, nil) // it writes to the same logs, unless it has exited
	}
	return err
}

// shutdown runs the stop hooks in reverse order and closes the log.
func (n *Node) shutdown() {
	close(n.stopping)
	for i := len(n.stops) - 1; i >= 0; i-- {
		if err := n.stops[i].run(); err != nil {
			n.logger.logf(errorlog.Alert, "%s: %s", n.stops[i].name, err)
		}
	}
	n.stops = nil
	close(n.closed)
	n.background.Wait()
	if n.generation > 0 {
		n.logger.logf(errorlog.Notice, "exit")
	}
	if err := n.logger.close(); err != nil {
		n.logger.logf(errorlog.Alert, "closing the error log: %s", err)
	}
}
