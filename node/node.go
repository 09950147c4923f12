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

// Node is one weir. Run is called once, from one goroutine.
type Node struct {
	opts      Options
	logs      *errorlog.Set
	journal   *journal
	balancer  Balancer
	resources *resources
	control   *control.Socket // nil without a data folder
	cluster   *cluster        // nil with a balancer that takes nothing of it
	keeper    *keeper         // nil: the process has all the rights that it started with
	elder     *elder          // the process that this one succeeds; nil: there was none
	cfg       *config.Config
	pidFile   string
	profile   io.Closer        // nil: profiles are not served
	image     *consensus.State // what the process of before had agreed on, without a data folder; nil: nothing
	door      madeFile         // the control socket, if it is beside the pid file

	succession *succession
	asked      chan Order      // of those at the control socket
	arrived    <-chan struct{} // closed when clients are taken, or will not be for now
	generation uint64          // number of the generation that serves, from 1
	leaving    chan struct{}   // closed when no order is followed any more
	closed     chan struct{}   // closed when nothing of the node runs any more
	waits      sync.WaitGroup
	stops      []stop // what has been started, in that order
}

// stop ends one thing that setup started.
type stop struct {
	name string // what failed, for the log
	run  func() error
}

// New returns a node that has not started.
func New(o Options) (*Node, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	n := &Node{opts: o, asked: make(chan Order), leaving: make(chan struct{}), closed: make(chan struct{})}
	n.logs = errorlog.NewSet(errorlog.Options{Stderr: o.Stderr, Open: func(path string) (*os.File, error) { return n.keeper.openLog(path) }})
	n.journal = openJournal(&o, n.logs)
	n.succession = newSuccession(n)
	return n, nil
}

// Run starts the node and follows orders until one of them ends it; a closed
// channel stops it. An error has been told when Run returns it.
func (n *Node) Run(orders <-chan Order) error {
	defer n.unwind()
	if err := n.start(); err != nil {
		n.confess(err)
		n.journal.failed(&n.opts, err)
		return err
	}
	return n.follow(orders)
}

// announce logs an order as nginx logs a signal.
func (n *Node) announce(o Order) {
	n.journal.logf(errorlog.Notice, "%s, %s", o.Cause, o.Verb.purpose())
}

// drain begins a graceful end, bounded by worker_shutdown_timeout. Before it, for
// shutdown_delay, clients are still taken, while others hear to go elsewhere.
func (n *Node) drain() chan error {
	n.journal.logf(errorlog.Notice, "gracefully shutting down")
	n.cluster.drains()
	delay, limit := n.cfg.ShutdownDelay, n.cfg.WorkerShutdown
	done := make(chan error, 1)
	go func() {
		select {
		case <-time.After(delay):
		case <-n.leaving: // stopped at once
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

// endOfDrain judges how a graceful end went. Requests that were cut off at the
// end of worker_shutdown_timeout are what the operator has asked for.
func (n *Node) endOfDrain(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) {
		n.journal.logf(errorlog.Notice, "worker_shutdown_timeout is over, closing what is left: %s", err)
		return nil
	}
	n.journal.logf(errorlog.Alert, "%s", err)
	return fmt.Errorf("shutting down: %w", err)
}

// reopen opens the log files anew (USR1).
func (n *Node) reopen() error {
	n.journal.logf(errorlog.Notice, "reopening logs")
	err := n.logs.Reopen()
	if err != nil {
		n.journal.tell(errorlog.Emerg, err)
	}
	n.recordCrashes(n.cfg)
	n.signalReplicas(syscall.SIGUSR1)
	if n.advice() != nil {
		_ = n.elder.line.Send(line.Reopen, nil) // it writes into the same logs; if it has ended, it does not
	}
	return err
}

// unwind stops what was started, the last first, and leaves the node closed.
func (n *Node) unwind() {
	close(n.leaving)
	for i := len(n.stops) - 1; i >= 0; i-- {
		if err := n.stops[i].run(); err != nil {
			n.journal.logf(errorlog.Alert, "%s: %s", n.stops[i].name, err)
		}
	}
	n.stops = nil
	close(n.closed)
	n.waits.Wait()
	if n.generation > 0 {
		n.journal.logf(errorlog.Notice, "exit")
	}
	if err := n.journal.close(); err != nil {
		n.journal.logf(errorlog.Alert, "closing the error log: %s", err)
	}
}
