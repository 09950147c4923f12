package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/line"
)

// oldProcess is the new process's handle to the process that it replaces; upgrade.go is the other side. If the old
// process exits during the handover, startup continues normally.
type oldProcess struct {
	conn     *line.Line
	greeting line.Greeting
	messages chan line.Message // set by notifyServing; closed when the connection breaks
	drained  bool              // it was draining, so this process must drain too
	released bool              // it has handed over everything, or exited
	// stopWaiters are the StopOld commands that wait for released.
	stopWaiters []chan<- error
	queue       *line.Queue    // nil for a version without replication
	stateWriter *io.PipeWriter // feeds its runtime state to the balancer; may be nil
}

// connectToOldProcess opens the handover connection if this process was started by an upgrade.
func (n *Node) connectToOldProcess() error {
	if n.opts.OldProcessConn == nil {
		return nil
	}
	l, err := line.Open(n.opts.OldProcessConn)
	if err != nil {
		return fmt.Errorf("no process to succeed: %w", err)
	}
	n.oldProc = &oldProcess{conn: l}
	n.onStop("closing the line to the process of before", l.Close)
	return l.SendJSON(line.Hello, line.Greeting{Line: line.Version, Version: n.opts.Version, PID: os.Getpid()})
}

// receiveUntil passes the old process's messages to handle, up to and including one of kind last.
func (e *oldProcess) receiveUntil(last line.Kind, handle func(*line.Message) error) error {
	for {
		m, err := e.conn.Receive()
		if err == io.EOF {
			e.released = true
			return nil
		}
		if err == nil && m.Kind == line.Hello {
			err = json.Unmarshal(m.Body, &e.greeting)
		}
		if err == nil {
			err = handle(&m)
		}
		m.Discard()
		if err != nil || m.Kind == last {
			return err
		}
	}
}

// acquireFromOldProcess asks the old process to release the exclusive resources, and receives its listening sockets.
func (n *Node) acquireFromOldProcess() error {
	e := n.oldProc
	if e == nil {
		return nil
	}
	if err := e.conn.Send(line.RequestHandover, nil); err != nil {
		e.released = true
		return nil
	}
	var snapshot bytes.Buffer
	defer func() {
		if snapshot.Len() == 0 || n.cfg.Data != "" { // a data directory has its own Raft log
			return
		}
		var err error
		if n.inheritedState, err = consensus.ReadSnapshot(&snapshot); err != nil {
			n.logger.logf(errorlog.Alert, "changes that were made while weir ran are lost: %s", err)
		}
	}()
	return e.receiveUntil(line.HandoverDone, func(m *line.Message) error {
		switch m.Kind {
		case line.RuntimeState:
			snapshot.Write(m.Body)
			return nil
		case line.Replicas:
			var err error
			e.queue, err = line.OpenQueue(m.Files)
			m.Files = nil
			return err
		case line.Sockets:
			n.opts.Sockets.Own = append(n.opts.Sockets.Own, m.Files...)
		case line.ActivatedSockets:
			n.opts.Sockets.Activated = append(n.opts.Sockets.Activated, m.Files...)
		default:
			return nil
		}
		m.Files = nil
		return nil
	})
}

// inheritSockets passes the inherited listening sockets to the balancer.
func (n *Node) inheritSockets() error {
	b, ok := n.balancer.(handoverBalancer)
	if !ok {
		return nil
	}
	if n.oldProc != nil {
		b.BeginTakeover()
	}
	return errors.Join(b.Inherit(n.opts.Sockets.Own, false), b.Inherit(n.opts.Sockets.Activated, true))
}

// takeOverClients starts accepting clients in place of the old process. It runs after the other startup steps that can
// fail.
func (n *Node) takeOverClients() error {
	e := n.oldProc
	if e == nil {
		return nil
	}
	if why := n.cluster.syncBeforeTakeover(); why != "" {
		return errors.New(why)
	}
	if !e.released && e.conn.Send(line.Ready, nil) == nil {
		if err := n.receiveState(); err != nil {
			return err
		}
	}
	if e.queue != nil {
		n.replication().SetQueue(e.queue)
		if e.released {
			n.replication().Serve(0)
		} else {
			n.replication().Serve(e.greeting.PID)
		}
	}
	b := n.balancer.(handoverBalancer)
	if n.cluster != nil && n.cluster.resources.conf != nil {
		n.cluster.openClientPorts()
	} else if err := b.Listen(); err != nil {
		return err
	}
	if e.drained {
		b.SetDraining(true)
		n.cluster.setDraining(true)
	}
	return nil
}

// receiveState loads the old process's server and client state once that process has stopped accepting. Later updates
// use the same pipe; see notifyServing.
func (n *Node) receiveState() error {
	r, w := io.Pipe()
	n.oldProc.stateWriter = w
	loaded := make(chan struct{})
	go func() {
		markLoaded := sync.OnceFunc(func() { close(loaded) })
		for {
			err := n.balancer.(handoverBalancer).LoadState(r)
			if err != nil && !errors.Is(err, io.EOF) {
				n.logger.logf(errorlog.Alert, "some of what the process of before knew of servers and clients is lost: %s", err)
			}
			markLoaded()
			if err != nil {
				_, _ = io.Copy(io.Discard, r) // the rest cannot be parsed
				return
			}
		}
	}()
	err := n.oldProc.receiveUntil(line.Proceed, n.oldProc.handleState)
	if n.oldProc.released || err != nil {
		_ = w.Close() // never fails
	}
	<-loaded
	return err
}

// handleState passes a message's runtime state to the balancer.
func (e *oldProcess) handleState(m *line.Message) error {
	e.drained = e.drained || m.Kind == line.Drained
	if m.Kind != line.State || e.stateWriter == nil {
		return nil
	}
	_, err := e.stateWriter.Write(m.Body)
	return err
}

// notifyServing notifies the old process that this one is accepting clients, and keeps reading its messages.
func (n *Node) notifyServing() {
	e := n.oldProc
	if e == nil {
		return
	}
	if e.released {
		n.adoptSockets()
	} else {
		_ = e.conn.Send(line.Serving, nil) // the reader below detects an exit
	}
	e.messages = make(chan line.Message)
	go func() {
		defer close(e.messages)
		if e.stateWriter != nil {
			defer e.stateWriter.Close()
		}
		for {
			m, err := e.conn.Receive()
			if err != nil {
				return
			}
			if m.Kind == line.State {
				_ = e.handleState(&m) // never fails
				continue
			}
			select {
			case e.messages <- m:
			case <-n.stopping:
				return
			}
		}
	}()
}

// oldProcessMessages returns the channel of messages from the old process, or nil.
func (n *Node) oldProcessMessages() <-chan line.Message {
	if n.oldProc == nil {
		return nil
	}
	return n.oldProc.messages
}

// handleOldProcessMessage takes ownership of the socket files once the old process has completed the handover or
// exited.
func (n *Node) handleOldProcessMessage(m line.Message, open bool) {
	if !open {
		n.oldProc.messages = nil
	}
	if (!open || m.Kind == line.Commit) && !n.oldProc.released {
		n.adoptSockets()
		sendResult(nil, n.oldProc.stopWaiters...)
		n.oldProc.stopWaiters = nil
	}
	m.Discard()
}

// stopOldProcess sends the old process SIGQUIT, or SIGTERM for an immediate stop.
func (n *Node) stopOldProcess(o Command) {
	if n.oldProcessMessages() == nil { // there was none, or it has exited
		sendResult(nil, o.done)
		return
	}
	sig := syscall.SIGQUIT
	if o.immediate {
		sig = syscall.SIGTERM
	}
	err := syscall.Kill(n.oldProc.greeting.PID, sig)
	if err != nil || n.oldProc.released {
		sendResult(err, o.done)
		return
	}
	n.oldProc.stopWaiters = append(n.oldProc.stopWaiters, o.done)
}

// handBack returns everything to the old process on standby, which resumes accepting. This process finishes serving its
// existing clients.
func (n *Node) handBack() {
	e := n.oldProc
	e.released = true
	if err := n.balancer.(handoverBalancer).Pause(); err != nil {
		n.logger.logf(errorlog.Alert, "%s", err)
	}
	n.releaseExclusive(false, e.queue != nil)
	n.alertOnError("telling the keeper of the process of before", n.privsep.setHandedOver(true))
	n.pidFile, n.controlFile = "", ownedFile{} // the old process recreates them; do not remove them here
	_ = e.conn.Send(line.Rollback, nil)        // it may have exited
}

// notifyStandby passes on an operator's command that the old process must repeat after a rollback.
func (n *Node) notifyStandby(kind line.Kind, body ...byte) {
	if n.oldProc != nil && !n.oldProc.released {
		_ = n.oldProc.conn.Send(kind, body) // if it has exited, there is no rollback
	}
}

// adoptSockets takes ownership of the Unix socket files.
func (n *Node) adoptSockets() {
	n.oldProc.released = true
	n.balancer.(handoverBalancer).OwnSocketFiles()
	if err := n.privsep.adoptSockets(); err != nil {
		n.logger.logf(errorlog.Alert, "%s", err)
	}
}

// reportStartFailure sends the old process the reason why startup failed.
func (n *Node) reportStartFailure(err error) {
	if n.oldProc != nil && !n.oldProc.released {
		_ = n.oldProc.conn.Send(line.Failed, []byte(err.Error())) // it may have exited
	}
}
