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

// Binary upgrade, old process's side. While it keeps serving, this process starts a new binary, which takes over the
// listening sockets, the data directory and the cluster membership. Both hold the sockets, so clients wait only for the
// few milliseconds in which neither accepts. This process then stands by: if the new one exits during the watch period,
// it resumes accepting and reacquires the resources. upgrade_newprocess.go is the new process's side, and package line is the
// protocol.

// newProcess is the old process's handle to the process that replaces it.
type newProcess struct {
	conn     *line.Line
	kill     func()
	messages chan line.Message // closed when the connection breaks
	timer    *time.Timer       // timeout of the current stage

	stage            upgradeStage
	watch            time.Duration
	result           control.Upgraded
	failure          string  // why the upgrade failed
	command          Command // receives the result
	quitRequested    bool    // exit as soon as the new process serves
	cancelBackground func()  // stops the probes and the state updates

	clearMarker       func()     // ends control.MarkHandover
	replicated        bool       // its version supports replication
	watchDone         chan error // result of watchProcess
	reloadPending     bool       // the surviving process must reload
	drained           bool       // "weir node drain" is active
	reacquireDeadline time.Time  // end of the retries during a rollback
}

// upgradeStage is the progress of an upgrade.
type upgradeStage int

const (
	stageStarting    upgradeStage = iota
	stageAcquired                 // the new process has the exclusive resources
	stageRollingBack              // it has exited, and this process is reacquiring them
	stageWatching                 // it is serving; a rollback is still possible
	stageDone                     // it continues alone
)

// checkCanUpgrade returns an error if an upgrade cannot start now.
func (c *mainLoop) checkCanUpgrade() error {
	switch {
	case c.drained != nil:
		return errShuttingDown
	case c.newProc != nil:
		return fmt.Errorf("an upgrade is under way already, to process %d", c.newProc.result.After.PID)
	case c.oldProc != nil && !c.oldProc.released:
		return fmt.Errorf("process %d stands by still, in case that this one fails: try again in some seconds", c.oldProc.greeting.PID)
	case c.built != nil:
		return errors.New("a reload is under way: try again when it is done")
	case os.Getpid() == 1:
		return errors.New("weir is process 1 of its container, with whose end all others end, too: start a container with the new program instead")
	case c.opts.NoUpgradeNotify:
		return errors.New("systemd would end the new process with this one, since the service has no Type=notify: restart it instead, or add that line to its unit, then: systemctl daemon-reload; systemctl restart weir")
	}
	return nil
}

// startUpgrade handles the Upgrade command.
func (c *mainLoop) startUpgrade(o Command) {
	err := c.checkCanUpgrade()
	if err == nil {
		err = c.spawnNewProcess(&o)
	}
	if err != nil {
		c.logger.logf(errorlog.Error, "no upgrade: %s", err)
		sendResult(err, o.done)
	}
}

func (c *mainLoop) spawnNewProcess(o *Command) error {
	within, watch, err := o.upgrade.Durations()
	if err != nil {
		return err
	}
	binaryPath := o.upgrade.Binary
	if binaryPath == "" {
		binaryPath = c.opts.Binary
	}
	h := &newProcess{cancelBackground: func() {}, clearMarker: func() {}, messages: make(chan line.Message), watchDone: make(chan error, 1), timer: time.NewTimer(within), watch: watch, command: *o}
	h.result.Before = control.Program{Version: c.opts.Version, PID: os.Getpid()}
	end := (*os.File)(nil)
	if c.privsep != nil {
		end, err = c.privsep.runBinary(opStartNewProcess, binaryPath)
		h.kill = func() { _ = c.privsep.killNewProcess() } // fails only without a privileged process; then this one exits too
	} else {
		var p *childProcess
		if p, err = startNewProcess(c.opts.UpgradeCommand, binaryPath, false); err == nil {
			end, h.kill = p.conn, p.kill
		}
	}
	if err != nil {
		return err
	}
	if h.conn, err = line.Open(end); err == nil {
		err = h.conn.SetWriteTimeout(within) // a hung new process must not block this one
	}
	if err != nil {
		h.kill()
		return err
	}
	c.newProc = h
	c.logger.logf(errorlog.Notice, "starting %q as the successor of this process", binaryPath)
	go h.readLoop()
	return nil
}

// readLoop forwards the new process's messages until the connection breaks.
func (h *newProcess) readLoop() {
	defer close(h.messages)
	for {
		m, err := h.conn.Receive()
		if err != nil {
			return
		}
		h.messages <- m
	}
}

// newProcessMessages returns the channel of messages from the new process, or nil.
func (c *mainLoop) newProcessMessages() <-chan line.Message {
	if c.newProc == nil {
		return nil
	}
	return c.newProc.messages
}

// stageTimeout returns the timer channel of the current upgrade stage, or nil.
func (c *mainLoop) stageTimeout() <-chan time.Time {
	if c.newProc == nil {
		return nil
	}
	return c.newProc.timer.C
}

// handleNewProcessMessage advances the upgrade. open is false when the connection has closed.
func (c *mainLoop) handleNewProcessMessage(m line.Message, open bool) {
	if !open {
		c.onNewProcessExit()
		return
	}
	defer m.Discard()
	h := c.newProc
	var err error
	switch m.Kind {
	case line.Hello:
		var g line.Greeting
		if err = json.Unmarshal(m.Body, &g); err == nil {
			h.result.After, h.replicated = control.Program{Version: g.Version, PID: g.PID}, g.Line >= line.MinReplicationVersion
			err = h.conn.SendJSON(line.Hello, line.Greeting{Line: line.Version, Version: c.opts.Version, PID: os.Getpid()})
		}
	case line.RequestHandover:
		err = c.handOverResources()
	case line.Ready:
		err = c.handOverClients()
	case line.Serving:
		h.stage, err = stageWatching, h.conn.SetWriteTimeout(0)
		c.logger.logf(errorlog.Notice, "process %d (weir/%s) takes the clients; this one stands by for %s", h.result.After.PID, h.result.After.Version, h.watch)
		c.startWatch()
	case line.Reloaded:
		h.reloadPending = true
	case line.Draining:
		h.drained = bytes.Equal(m.Body, []byte{1})
		c.balancer.(handoverBalancer).SetDraining(h.drained)
	case line.Rollback: // it has handed everything back and is draining its clients
		h.failure, h.kill = "it was told to end", func() {}
		c.onNewProcessExit()
	case line.Reopen:
		_ = c.reopenLogs() // logs its own errors
	case line.Failed:
		h.failure = string(m.Body)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.onStageTimeout()
	case err != nil && h.stage < stageDone:
		h.failure = err.Error()
		h.kill() // closes the connection
	}
}

// handoverBalancer is a balancer that can pass its sockets and state to another process.
type handoverBalancer interface {
	Inherit(fds []int, activated bool) error
	BeginTakeover()
	Sockets() (own, activated []*os.File, err error)
	Pause() error
	Resume()
	OwnSocketFiles()
	Listen() error
	SetDraining(on bool)
	Readiness() lb.Readiness
	SaveState(w io.Writer) error
	LoadState(r io.Reader) error
	ForwardSessions(ctx context.Context, w io.Writer) error
}

// handOverResources releases the exclusive resources and sends the listening sockets to the new process.
func (c *mainLoop) handOverResources() error {
	b, ok := c.balancer.(handoverBalancer)
	if !ok {
		return errors.New("the balancer cannot hand over")
	}
	own, activated, err := b.Sockets()
	if err != nil {
		return err
	}
	defer func() {
		for _, f := range append(own, activated...) {
			_ = f.Close() // duplicates, already sent
		}
	}()
	queue, err := c.replication().Queue()
	if err == nil {
		err = c.newProc.conn.SendQueue(queue)
	}
	if err != nil {
		return err
	}
	c.newProc.stage, c.newProc.drained = stageAcquired, b.Readiness() == lb.Draining
	if marker, err := control.MarkHandover(controlPath(c.cfg)); err == nil { // without it commands fail instead of waiting
		c.newProc.clearMarker = func() { _ = marker.Close() }
	}
	c.releaseToNewProcess(c.newProc.replicated)
	if c.resources.dir == "" && c.cluster != nil { // otherwise the new process reads the data directory
		out := bufio.NewWriterSize(c.newProc.conn.Writer(line.RuntimeState), stateChunkSize)
		if err := errors.Join(c.cluster.state().WriteSnapshot(out), out.Flush()); err != nil {
			return err
		}
	}
	return errors.Join(c.newProc.conn.SendFiles(line.Sockets, own), c.newProc.conn.SendFiles(line.ActivatedSockets, activated), c.newProc.conn.Send(line.HandoverDone, nil))
}

// stateChunkSize is the size of one state message, in bytes.
const stateChunkSize = 64 << 10

// handOverClients stops accepting and sends the server and client state to the new process.
func (c *mainLoop) handOverClients() error {
	b := c.balancer.(handoverBalancer)
	if err := b.Pause(); err != nil {
		return err
	}
	out := bufio.NewWriterSize(c.newProc.conn.Writer(line.State), stateChunkSize)
	if err := errors.Join(b.SaveState(out), out.Flush()); err != nil {
		c.logger.logf(errorlog.Alert, "the successor begins without some of what is known of servers and clients: %s", err)
	}
	if c.newProc.drained {
		if err := c.newProc.conn.Send(line.Drained, nil); err != nil {
			return err
		}
	}
	if err := c.newProc.conn.Send(line.Proceed, nil); err != nil {
		return err
	}
	if c.newProc.replicated {
		return nil
	}
	// This process gets no updates from that version, so its clients should move on at once.
	b.SetDraining(true)
	ctx, cancel := context.WithCancel(context.Background())
	c.newProc.cancelBackground = cancel
	to := c.newProc.conn.Writer(line.State)
	go func() { _ = b.ForwardSessions(ctx, to) }() // an error means that the new process has exited
	return nil
}

// onNewProcessExit rolls back the upgrade, unless it is already complete.
func (c *mainLoop) onNewProcessExit() {
	h := c.newProc
	h.timer.Stop()
	h.cancelBackground()
	if h.stage == stageDone {
		h.messages = nil // the upgrade is complete
		return
	}
	h.kill() // it may have closed the connection and hung
	if h.failure == "" {
		h.failure = "it ended without a word, see what it wrote into the error log"
	}
	if h.stage == stageWatching {
		h.failure = "it ended soon after it took the clients: " + h.failure
	}
	if h.stage == stageStarting {
		c.finishRollback(nil)
		return
	}
	h.stage, h.messages, h.reacquireDeadline = stageRollingBack, nil, time.Now().Add(reacquireTimeout)
	c.balancer.(handoverBalancer).Resume() // serve clients first
	if b := c.balancer.(handoverBalancer); !h.drained && b.Readiness() == lb.Draining {
		b.SetDraining(false)
	}
	c.replication().Stop()
	c.alertOnError("taking back the pid file", c.reclaimFiles())
	c.reacquireExclusive()
}

// finishRollback ends a failed upgrade. rollbackErr describes what could not be reacquired.
func (c *mainLoop) finishRollback(rollbackErr error) {
	h := c.newProc
	c.newProc = nil
	h.clearMarker()
	err := errors.Join(fmt.Errorf("the new program has failed, and process %d goes on: %s", os.Getpid(), h.failure), rollbackErr)
	c.logger.logError(errorlog.Alert, err)
	_ = h.conn.Close()
	sendResult(err, h.command.done)
	if h.quitRequested && !c.stayAfterDrain {
		c.drained = c.drain()
	}
	c.stayAfterDrain = false
	if h.reloadPending {
		c.handleCommand(Command{Kind: Reload, Cause: "a reload was requested during the upgrade"})
	}
}

// onStageTimeout retries a rollback, or kills a new process that is not ready in time.
func (c *mainLoop) onStageTimeout() {
	switch h := c.newProc; {
	case h.stage == stageRollingBack:
		c.reacquireExclusive()
	case h.stage < stageWatching:
		h.failure = "it was not ready in time"
		h.kill()
	}
}

// abortUpgrade kills a new process that is not serving yet, because this process is stopping. It reclaims the files so
// that they are removed at exit.
func (c *mainLoop) abortUpgrade() {
	c.newProc.kill()
	if c.newProc.stage == stageAcquired {
		c.alertOnError("taking back the pid file and the sockets", c.reclaimFiles())
		c.balancer.(handoverBalancer).OwnSocketFiles()
	}
}

// quitAfterHandover defers a quit during an upgrade until the new process is serving.
func (c *mainLoop) quitAfterHandover() {
	c.newProc.quitRequested = true
	if c.newProc.stage == stageWatching {
		c.completeUpgrade()
	}
}

// handoverWriteTimeout bounds sending the final message to the new process.
const handoverWriteTimeout = 5 * time.Second

// completeUpgrade leaves everything to the new process and drains the remaining clients.
func (c *mainLoop) completeUpgrade() {
	h := c.newProc
	h.clearMarker() // before the new process may start an upgrade of its own
	if err := errors.Join(h.conn.SetWriteTimeout(handoverWriteTimeout), h.conn.Send(line.Commit, nil), h.conn.SetWriteTimeout(0)); err != nil {
		c.onNewProcessExit()
		return
	}
	h.timer.Stop()
	h.stage = stageDone
	c.replication().Retire()
	if err := c.opts.OnUpgraded(h.result.After.PID); err != nil {
		c.logger.logf(errorlog.Alert, "%s", err)
	}
	c.logger.logf(errorlog.Notice, "process %d goes on alone, this one serves the clients that it has", h.result.After.PID)
	if h.command.upgraded != nil {
		*h.command.upgraded = h.result
	}
	sendResult(nil, h.command.done)
	if c.drained == nil {
		c.drained = c.drain()
	}
}
