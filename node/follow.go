package node

import (
	"errors"
	"syscall"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/line"
)

// course is what is going on in a node that serves. What takes time (building a
// configuration, draining) goes on beside the loop of follow, so that a stop is
// never kept waiting.
type course struct {
	*Node
	built   chan *candidate // the result of the reload in progress
	drained chan error      // the result of Drain
	stays   bool            // after that, until it is told to end
	idle    bool            // it is over, and the process has stayed
	heir    *heir           // who takes the place of this process; nil: nobody does

	// Who hears what comes of the reload in progress, and of the one after it,
	// which was ordered meanwhile: that one may find other files.
	waiting, next []chan<- error
	again         bool
}

// Outcomes of orders that are not carried out.
var (
	errLeaving    = errors.New("weir is shutting down")
	errUpgrading  = errors.New("another process takes the place of this one; tell it when it serves")
	errKeeperGone = errors.New("the keeper, the process that has kept the rights of root for this one, was killed or has crashed: this one ends, too, start weir again")
)

// follow does one order after the other, until one ends the node.
func (n *Node) follow(orders <-chan Order) error {
	c := &course{Node: n}
	defer c.abandon()
	arrived := n.arrived
	for {
		select {
		case <-arrived:
			arrived = nil
			n.journal.quiet()
			if err := n.opts.Ready(); err != nil {
				n.journal.logf(errorlog.Alert, "%s", err)
			}
		case o, open := <-orders:
			if !open {
				o = Order{Verb: Stop, Cause: "no more orders"}
			}
			c.obey(o)
			if o.Verb == Stop {
				n.journal.logf(errorlog.Notice, "exiting")
				return nil
			}
		case o := <-n.asked:
			c.obey(o)
		case <-n.keeper.lost():
			n.journal.logf(errorlog.Alert, "%s", errKeeperGone)
			return errKeeperGone
		case built := <-c.built:
			c.take(built)
		case m, open := <-c.news():
			c.hear(m, open)
		case <-c.late():
			c.expire()
		case err := <-c.watchResult():
			c.endWatch(err)
		case m, open := <-n.advice():
			n.heed(m, open)
		case err := <-c.drained:
			if c.stays {
				n.journal.logf(errorlog.Notice, "all clients have been served; waiting for a signal to end")
				c.idle = true
				continue
			}
			n.journal.logf(errorlog.Notice, "exiting")
			return n.endOfDrain(err)
		}
	}
}

// obey begins what an order says.
func (c *course) obey(o Order) {
	c.announce(o)
	switch {
	case o.Verb == Stop && c.heir != nil && c.heir.stage < watched:
		c.forsake()
	case o.Verb == Stop && c.heir != nil && c.heir.stage == watched: // a supervisor is to hear who goes on before this one ends
		c.stepDown()
	case o.Verb == Stop && c.heir == nil && (c.elder == nil || c.elder.gone): // else the other process goes on
		c.signalReplicas(syscall.SIGTERM)
	case o.Verb == Upgrade:
		c.upgrade(o)
	case o.Verb == Winch && c.heir == nil:
		c.journal.logf(errorlog.Error, "no other process takes the place of this one, and so clients are taken as before")
	case o.Verb == Winch:
		c.stays = true
		c.depart()
	case o.Verb == Quit && c.stays:
		if c.stays = false; len(c.drained) == 0 && c.idle {
			c.drained <- nil
		}
	case o.Verb == Quit && c.heir != nil && c.heir.stage == starting: // it has taken nothing yet
		c.heir.quits = true
		c.heir.kill()
	case o.Verb == Quit && c.heir != nil && c.heir.stage < settled:
		c.depart()
	case o.Verb == Quit && c.drained == nil:
		if c.elder != nil && !c.elder.gone {
			c.resign()
		}
		c.drained = c.drain()
	case o.Verb == Reload && c.heir != nil:
		c.reloadDuringUpgrade(o)
	case o.Verb == Reload && c.drained != nil:
		c.journal.logf(errorlog.Notice, "not reconfiguring: the process is shutting down")
		tell(errLeaving, o.done)
	case o.Verb == Reload && c.built != nil:
		c.again, c.next = true, append(c.next, o.done)
	case o.Verb == Reload:
		c.built, c.waiting = c.build(), append(c.waiting, o.done)
	case o.Verb == Drain || o.Verb == Up:
		tell(c.part(o.Verb == Drain), o.done)
	case o.Verb == Reopen:
		tell(c.reopen(), o.done)
	case o.Verb == Dismiss:
		c.dismiss(o)
	}
}

// take puts the result of a reload in force, and begins the next one.
func (c *course) take(built *candidate) {
	err := c.accept(built, c.drained != nil)
	if err == nil {
		c.notifyStandby(line.Reloaded)
	}
	tell(err, c.waiting...)
	c.built, c.waiting = nil, nil
	if c.again && c.drained == nil {
		c.built, c.waiting = c.build(), c.next
		c.again, c.next = false, nil
	}
}

// abandon discards the result of a reload that nobody waits for any more.
func (c *course) abandon() {
	tell(errLeaving, append(c.waiting, c.next...)...)
	if c.heir != nil && c.heir.stage < settled {
		tell(errLeaving, c.heir.order.done)
	}
	if c.elder != nil {
		tell(errLeaving, c.elder.dismissed...)
	}
	if c.built == nil {
		return
	}
	go func() {
		if built := <-c.built; built.err == nil {
			built.generation.Discard() // its log is left to the end of the process
		}
	}()
}

// tell says what came of an order to those who wait for it; nil stands for a
// signal, whose sender does not.
func tell(outcome error, to ...chan<- error) {
	for _, done := range to {
		if done != nil {
			done <- outcome
		}
	}
}
