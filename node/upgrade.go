package node

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/line"
)

// An upgrade in place: this process starts another program, its successor, which takes its listening sockets, its data folder and its place among
// the other nodes, while this one serves. Both have the sockets, so that clients wait at most while neither accepts, for some milliseconds. Then this
// one stands by for a while: if the successor ends in that time, it accepts again and takes back what it gave up. succeed.go is the successor's side,
// and package line what they say to each other.

// heir is the successor as the process sees it that it succeeds.
type heir struct {
	line  *line.Line
	kill  func()            // ends its process
	said  chan line.Message // closed when the line breaks
	limit *time.Timer       // of the stage

	stage stage
	watch time.Duration
	told  control.Upgraded
	why   string // it has failed, in its own words or ours
	order Order  // who waits for the outcome
	quits bool   // this process is to end as soon as the successor serves
	part  func() // ends the probes, and FollowUp

	unmark     func()     // ends control.MarkHandover
	replicated bool       // it is a version with replication
	probed     chan error // the result of watching it
	reload     bool       // a reload is due in whichever process goes on
	drained    bool       // "weir node drain" is active
	over       time.Time  // until when what it had is tried to be taken back, when it has failed
}

// stage is how far an upgrade has come.
type stage int

const (
	starting stage = iota
	opening        // it has what only one process can have
	failed         // it has ended, and this process takes that back
	watched        // it serves
	settled        // it goes on alone
)

// mayUpgrade tells why no successor can be started now.
func (c *course) mayUpgrade() error {
	switch {
	case c.drained != nil:
		return errLeaving
	case c.heir != nil:
		return fmt.Errorf("an upgrade is under way already, to process %d", c.heir.told.After.PID)
	case c.elder != nil && !c.elder.gone:
		return fmt.Errorf("process %d stands by still, in case that this one fails: try again in some seconds", c.elder.greeting.PID)
	case c.built != nil:
		return errors.New("a reload is under way: try again when it is done")
	case os.Getpid() == 1:
		return errors.New("weir is process 1 of its container, with whose end all others end, too: start a container with the new program instead")
	case c.opts.Bound:
		return errors.New("systemd would end the new process with this one, since the service has no Type=notify: restart it instead, or add that line to its unit, then: systemctl daemon-reload; systemctl restart weir")
	}
	return nil
}

// upgrade starts a successor.
func (c *course) upgrade(o Order) {
	err := c.mayUpgrade()
	if err == nil {
		err = c.startHeir(&o)
	}
	if err != nil {
		c.journal.logf(errorlog.Error, "no upgrade: %s", err)
		tell(err, o.done)
	}
}

func (c *course) startHeir(o *Order) error {
	within, watch, err := o.upgrade.Times()
	if err != nil {
		return err
	}
	program := o.upgrade.Binary
	if program == "" {
		program = c.opts.Program
	}
	h := &heir{part: func() {}, unmark: func() {}, said: make(chan line.Message), probed: make(chan error, 1), limit: time.NewTimer(within), watch: watch, order: *o}
	h.told.Before = control.Program{Version: c.opts.Version, PID: os.Getpid()}
	end := (*os.File)(nil)
	if c.keeper != nil {
		end, err = c.keeper.runProgram(verbSucceed, program)
		h.kill = func() { _ = c.keeper.kill() } // without a keeper this process ends, too
	} else {
		var p *child
		if p, err = startSuccessor(c.opts.Successor, program, false); err == nil {
			end, h.kill = p.line, p.kill
		}
	}
	if err != nil {
		return err
	}
	if h.line, err = line.Open(end); err == nil {
		err = h.line.Limit(within) // a successor that hangs must not hold up this process
	}
	if err != nil {
		h.kill()
		return err
	}
	c.heir = h
	c.journal.logf(errorlog.Notice, "starting %q as the successor of this process", program)
	go h.listen()
	return nil
}

// listen passes on what the successor says, until the line breaks.
func (h *heir) listen() {
	defer close(h.said)
	for {
		m, err := h.line.Receive()
		if err != nil {
			return
		}
		h.said <- m
	}
}

// news is what the successor says; nil without one.
func (c *course) news() <-chan line.Message {
	if c.heir == nil {
		return nil
	}
	return c.heir.said
}

// late tells when a stage of the upgrade has lasted as long as it may.
func (c *course) late() <-chan time.Time {
	if c.heir == nil {
		return nil
	}
	return c.heir.limit.C
}

// hear does what the successor asks for.
func (c *course) hear(m line.Message, open bool) {
	if !open {
		c.lose()
		return
	}
	defer m.Discard()
	h := c.heir
	var err error
	switch m.Kind {
	case line.Hello:
		var g line.Greeting
		if err = json.Unmarshal(m.Body, &g); err == nil {
			h.told.After, h.replicated = control.Program{Version: g.Version, PID: g.PID}, g.Line >= line.Replicating
			err = h.line.SendJSON(line.Hello, line.Greeting{Line: line.Version, Version: c.opts.Version, PID: os.Getpid()})
		}
	case line.GiveWay:
		err = c.giveWay()
	case line.Ready:
		err = c.handOver()
	case line.Serving:
		h.stage, err = watched, h.line.Limit(0)
		c.journal.logf(errorlog.Notice, "process %d (weir/%s) takes the clients; this one stands by for %s", h.told.After.PID, h.told.After.Version, h.watch)
		c.standBy()
	case line.Reloaded:
		h.reload = true
	case line.Draining:
		h.drained = bytes.Equal(m.Body, []byte{1})
		c.balancer.(successors).Part(h.drained)
	case line.Return: // it has given everything back, and stays for the clients that it has
		h.why, h.kill = "it was told to end", func() {}
		c.lose()
	case line.Reopen:
		_ = c.reopen() // which tells what fails
	case line.Failed:
		h.why = string(m.Body)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.expire()
	case err != nil && h.stage < settled:
		h.why = err.Error()
		h.kill() // which breaks the line
	}
}

// successors is a balancer whose sockets can pass to that of another process.
type successors interface {
	Inherit(fds []int, lent bool) error
	Succeed()
	Sockets() (own, lent []*os.File, err error)
	Pause() error
	Resume()
	Own()
	Listen() error
	Part(on bool)
	Readiness() lb.Readiness
	HandOver(w io.Writer) error
	TakeOver(r io.Reader) error
	FollowUp(ctx context.Context, w io.Writer) error
}

// giveWay leaves to the successor what only one process can have, and passes the listening sockets.
func (c *course) giveWay() error {
	b, ok := c.balancer.(successors)
	if !ok {
		return errors.New("the balancer cannot hand over")
	}
	own, lent, err := b.Sockets()
	if err != nil {
		return err
	}
	defer func() {
		for _, f := range append(own, lent...) {
			_ = f.Close() // duplicates, which have been sent
		}
	}()
	queue, err := c.replication().Queue()
	if err == nil {
		err = c.heir.line.SendQueue(queue)
	}
	if err != nil {
		return err
	}
	c.heir.stage, c.heir.drained = opening, b.Readiness() == lb.Draining
	if marker, err := control.MarkHandover(controlPath(c.cfg)); err == nil { // without it commands fail instead of waiting
		c.heir.unmark = func() { _ = marker.Close() }
	}
	c.giveUp(c.heir.replicated)
	if c.resources.dir == "" && c.cluster != nil { // else the successor finds it there
		out := bufio.NewWriterSize(c.heir.line.Writer(line.Agreed), stateSize)
		if err := errors.Join(c.cluster.state().WriteSnapshot(out), out.Flush()); err != nil {
			return err
		}
	}
	return errors.Join(c.heir.line.SendFiles(line.Sockets, own), c.heir.line.SendFiles(line.Lent, lent), c.heir.line.Send(line.Given, nil))
}

// stateSize is how much of the state goes in one message, in bytes.
const stateSize = 64 << 10

// handOver stops to accept, and tells the successor what is known of servers and clients.
func (c *course) handOver() error {
	b := c.balancer.(successors)
	if err := b.Pause(); err != nil {
		return err
	}
	out := bufio.NewWriterSize(c.heir.line.Writer(line.State), stateSize)
	if err := errors.Join(b.HandOver(out), out.Flush()); err != nil {
		c.journal.logf(errorlog.Alert, "the successor begins without some of what is known of servers and clients: %s", err)
	}
	if c.heir.drained {
		if err := c.heir.line.Send(line.Drained, nil); err != nil {
			return err
		}
	}
	if err := c.heir.line.Send(line.Go, nil); err != nil {
		return err
	}
	if c.heir.replicated {
		return nil
	}
	// This process gets no updates from that version, so its clients should move on at once.
	b.Part(true)
	ctx, cancel := context.WithCancel(context.Background())
	c.heir.part = cancel
	to := c.heir.line.Writer(line.State)
	go func() { _ = b.FollowUp(ctx, to) }() // an error is the end of the successor
	return nil
}

// lose notes that the successor has ended.
func (c *course) lose() {
	h := c.heir
	h.limit.Stop()
	h.part()
	if h.stage == settled {
		h.said = nil // it went its way
		return
	}
	h.kill() // it may have closed the line and hang
	if h.why == "" {
		h.why = "it ended without a word, see what it wrote into the error log"
	}
	if h.stage == watched {
		h.why = "it ended soon after it took the clients: " + h.why
	}
	if h.stage == starting {
		c.goOn(nil)
		return
	}
	h.stage, h.said, h.over = failed, nil, time.Now().Add(seatPatience)
	c.balancer.(successors).Resume() // clients first
	if b := c.balancer.(successors); !h.drained && b.Readiness() == lb.Draining {
		b.Part(false)
	}
	c.replication().Stop()
	c.complain("taking back the pid file", c.reclaim())
	c.takeBack()
}

// goOn ends an upgrade that has failed; trouble is what this process could not take back.
func (c *course) goOn(trouble error) {
	h := c.heir
	c.heir = nil
	h.unmark()
	err := errors.Join(fmt.Errorf("the new program has failed, and process %d goes on: %s", os.Getpid(), h.why), trouble)
	c.journal.tell(errorlog.Alert, err)
	_ = h.line.Close()
	tell(err, h.order.done)
	if h.quits && !c.stays {
		c.drained = c.drain()
	}
	c.stays = false
	if h.reload {
		c.obey(Order{Verb: Reload, Cause: "a reload was requested during the upgrade"})
	}
}

// expire ends a stage that has lasted as long as it may.
func (c *course) expire() {
	switch h := c.heir; {
	case h.stage == failed:
		c.takeBack()
	case h.stage < watched:
		h.why = "it was not ready in time"
		h.kill()
	}
}

// forsake ends a successor that does not serve yet, since this process ends, too, and removes what it has made.
func (c *course) forsake() {
	c.heir.kill()
	if c.heir.stage == opening {
		c.complain("taking back the pid file and the sockets", c.reclaim())
		c.balancer.(successors).Own()
	}
}

// depart is what an order to end means while an upgrade is under way: the successor is to serve first.
func (c *course) depart() {
	c.heir.quits = true
	if c.heir.stage == watched {
		c.stepDown()
	}
}

// hearing is how long a successor that serves may take to hear what it is told.
const hearing = 5 * time.Second

// stepDown leaves everything to the successor and serves the clients that are left.
func (c *course) stepDown() {
	h := c.heir
	h.unmark() // before the new process may start an upgrade of its own
	if err := errors.Join(h.line.Limit(hearing), h.line.Send(line.Yours, nil), h.line.Limit(0)); err != nil {
		c.lose()
		return
	}
	h.limit.Stop()
	h.stage = settled
	c.replication().Retire()
	if err := c.opts.Succeeded(h.told.After.PID); err != nil {
		c.journal.logf(errorlog.Alert, "%s", err)
	}
	c.journal.logf(errorlog.Notice, "process %d goes on alone, this one serves the clients that it has", h.told.After.PID)
	if h.order.upgraded != nil {
		*h.order.upgraded = h.told
	}
	tell(nil, h.order.done)
	if c.drained == nil {
		c.drained = c.drain()
	}
}
