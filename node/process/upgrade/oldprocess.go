package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/bgp"
	"github.com/weir-lb/weir/node/internal/buildinfo"
	"github.com/weir-lb/weir/node/process/fdpass"
	"github.com/weir-lb/weir/node/process/replica"
)

// OldProcess is the new process's handle to the process that it replaces. Startup calls ConnectToOldProcess, AcquireResources, TakeOver and
// NotifyServing in this order; if the old process exits meanwhile, startup continues normally. It is not safe for
// concurrent use. The methods for use after startup also accept a nil OldProcess, which stands for no upgrade.
//
// Errors from sending a notification are ignored: they mean that the old process has exited, which the reader detects.
type OldProcess struct {
	Tasks *task.Supervisor // supervises the goroutines that read from the old process

	conn                *handoverConn
	remoteHello         helloBody
	messages            chan HandoverMessage // set by NotifyServing; closed when the connection breaks
	rollbackWindowEnded bool                 // the old process has completed the upgrade or exited, so it cannot roll back
	replicaConnQueue    *replica.ConnQueue   // nil if the old process has exited before it sent the queue
}

// ConnectToOldProcess greets the old process over the inherited handover connection f.
func ConnectToOldProcess(f *os.File, version string) (*OldProcess, error) {
	c, err := openConn(f)
	if err == nil {
		err = c.sendHello(version)
	}
	if err != nil {
		return nil, fmt.Errorf("upgrade: connect to the old process: %w", err)
	}
	return &OldProcess{conn: c}, nil
}

// AwaitGreeting waits until the old process has answered, so that PID is known before AcquireResources. It refuses one that is too old.
func (p *OldProcess) AwaitGreeting() error {
	err := p.receiveUntil(msgHello, func(m *HandoverMessage) error { return json.Unmarshal(m.body, &p.remoteHello) })
	if err == nil && buildinfo.IsTooOld(p.remoteHello.Version) {
		return buildinfo.TooOldError("the running process")
	}
	return err
}

// Close closes the handover connection.
func (p *OldProcess) Close() error { return p.conn.Close() }

// receiveUntil passes the old process's messages to handle, up to and including one of kind last. It closes any file
// descriptors that handle does not take from a message.
func (p *OldProcess) receiveUntil(last messageKind, handle func(*HandoverMessage) error) error {
	for {
		m, err := p.conn.receive()
		if err == io.EOF {
			p.rollbackWindowEnded = true
			return nil
		}
		if err == nil {
			err = handle(&m)
		}
		fdpass.CloseAll(m.fds)
		if err != nil || m.kind == last {
			return err
		}
	}
}

// InheritedResources is what a new process receives before it starts its balancer.
type InheritedResources struct {
	Sockets, ActivatedSockets []int  // descriptors of listening sockets; ActivatedSockets came from socket activation
	APISockets                []int  // descriptors of Node.APISockets
	RuntimeChanges            []byte // the output of Node.WriteRuntimeChanges
	LookupResults             []byte // the output of Node.WriteLookupResults
	VirtualIPs                []byte // the output of Node.WriteVirtualIPs
	// FeatureStates holds the output of each admin.Handover, including those that this version lacks.
	FeatureStates map[admin.HandoverKind][]byte
}

// AcquireResources asks the old process to release the data directory and the other exclusive resources, and receives
// its listening sockets.
func (p *OldProcess) AcquireResources() (in InheritedResources, err error) {
	if p.conn.send(msgRequestHandover, nil) != nil {
		p.rollbackWindowEnded = true
		return in, nil
	}
	in.FeatureStates = map[admin.HandoverKind][]byte{}
	err = p.receiveUntil(msgHandoverDone, func(m *HandoverMessage) (err error) {
		switch m.kind {
		case msgHello:
			return json.Unmarshal(m.body, &p.remoteHello)
		case msgRuntimeChanges:
			in.RuntimeChanges = append(in.RuntimeChanges, m.body...)
		case msgVirtualIPs:
			in.VirtualIPs = append(in.VirtualIPs, m.body...)
		case msgLookupResults:
			in.LookupResults = append(in.LookupResults, m.body...)
		case msgReplicaConnQueue:
			p.replicaConnQueue, err = replica.OpenQueue(m.fds)
			m.fds = nil
		case msgAPISockets:
			in.APISockets = append(in.APISockets, m.fds...)
			m.fds = nil
		case msgSockets:
			in.Sockets = append(in.Sockets, m.fds...)
			m.fds = nil
		case msgActivatedSockets:
			in.ActivatedSockets = append(in.ActivatedSockets, m.fds...)
			m.fds = nil
		default:
			if kind := admin.HandoverKind(m.kind); kind.IsValid() {
				in.FeatureStates[kind] = append(in.FeatureStates[kind], m.body...)
			}
		}
		return err
	})
	return in, err
}

// InheritedClients is what a new process receives, besides the balancer's state, when it takes over the clients.
type InheritedClients struct {
	Draining    bool // "weir node drain" is active
	BGPSessions []bgp.Handover
}

// TakeOver makes the old process stop accepting, loads its state into b, and makes r the primary, which replicates
// state to the old process. The caller then starts accepting.
func (p *OldProcess) TakeOver(b *lb.Balancer, r *replica.Replicator, log *errorlog.Logger) (in InheritedClients, err error) {
	if !p.rollbackWindowEnded && p.conn.send(msgReadyToAccept, nil) == nil {
		in, err = p.receiveState(b, log)
		if err != nil {
			return in, err
		}
	}
	if p.replicaConnQueue != nil {
		r.SetConnQueue(p.replicaConnQueue)
		if p.rollbackWindowEnded {
			r.ServeReplicas(0)
		} else {
			r.ServeReplicas(p.remoteHello.PID)
		}
	}
	return in, nil
}

// receiveState loads the old process's balancer state into b.
func (p *OldProcess) receiveState(b *lb.Balancer, log *errorlog.Logger) (in InheritedClients, err error) {
	r, w := io.Pipe()
	loaded := make(chan struct{})
	go func() {
		defer close(loaded)
		err := p.Tasks.Run("upgrade", func() error { return b.LoadUpgradeState(r) })
		if err != nil && !errors.Is(err, io.EOF) {
			log.Logf(errorlog.Alert, 0, "upgrade: failed to load some runtime state (server health, sessions, rate limits) from the old process: %s", err)
		}
		_, _ = io.Copy(io.Discard, r) // after an error, the rest of the stream cannot be parsed
	}()
	err = p.receiveUntil(msgStartAccepting, func(m *HandoverMessage) (err error) {
		switch m.kind {
		case msgNodeWasDraining:
			in.Draining = true
		case msgBGPSession:
			session := bgp.Handover{State: m.body}
			if len(m.fds) > 0 {
				session.Socket = fdpass.NewFile(m.fds[0])
				m.fds = m.fds[1:]
			}
			in.BGPSessions = append(in.BGPSessions, session)
		case msgBalancerState:
			_, err = w.Write(m.body)
		}
		return err
	})
	_ = w.Close() // closing a pipe never fails
	<-loaded
	return in, err
}

// NotifyServing reports that this process is accepting clients, and reads the old one's messages until stop is closed.
func (p *OldProcess) NotifyServing(stop <-chan struct{}) {
	p.sendIfRollbackPossible(msgServing)
	p.messages = make(chan HandoverMessage)
	go func(messages chan<- HandoverMessage) {
		defer close(messages)
		defer p.Tasks.Recover("upgrade")
		for {
			m, err := p.conn.receive()
			if err != nil {
				return
			}
			select {
			case messages <- m:
			case <-stop:
				return
			}
		}
	}(p.messages)
}

// Messages returns the channel for HandleMessage. It is nil unless the old process is still running.
func (p *OldProcess) Messages() <-chan HandoverMessage {
	if p == nil {
		return nil
	}
	return p.messages
}

// HandleMessage handles a message from the old process and reports whether a rollback has just become impossible,
// because that process completed the upgrade or exited. open is false when the connection has closed.
func (p *OldProcess) HandleMessage(m HandoverMessage, open bool) (released bool) {
	fdpass.CloseAll(m.fds)
	if !open {
		p.messages = nil
	}
	released = !p.rollbackWindowEnded && (!open || m.kind == msgCommitUpgrade)
	p.rollbackWindowEnded = p.rollbackWindowEnded || released
	return released
}

// PID returns the ID of the old process, or 0.
func (p *OldProcess) PID() int {
	if p == nil {
		return 0
	}
	return p.remoteHello.PID
}

// CanRollBack reports whether the old process may still roll back the upgrade.
func (p *OldProcess) CanRollBack() bool { return p != nil && !p.rollbackWindowEnded }

// RollBack rolls the upgrade back: the old process, which is on standby, resumes accepting clients. RollBack first
// calls release to give up the exclusive resources, as Node.ReleaseResources does.
func (p *OldProcess) RollBack(release func()) {
	release()
	p.sendIfRollbackPossible(msgRollback)
	p.rollbackWindowEnded = true
}

// NotifyFailed sends the old process the reason why this process failed to start.
func (p *OldProcess) NotifyFailed(err error) {
	p.sendIfRollbackPossible(msgStartupFailed, []byte(err.Error())...)
}

// NotifyReloaded notifies the old process of a configuration reload, so that it reloads too if the upgrade is rolled
// back.
func (p *OldProcess) NotifyReloaded() { p.sendIfRollbackPossible(msgReloaded) }

// NotifyDraining reports "weir node drain" or "weir node up" to the old process, so that the setting survives a
// rollback.
func (p *OldProcess) NotifyDraining(on bool) {
	if on {
		p.sendIfRollbackPossible(msgDrainChanged, 1)
	} else {
		p.sendIfRollbackPossible(msgDrainChanged, 0)
	}
}

// NotifyReopenLogs makes the old process, which writes to the same logs, reopen them.
func (p *OldProcess) NotifyReopenLogs() {
	if p.Messages() != nil {
		_ = p.conn.send(msgReopenLogs, nil)
	}
}

func (p *OldProcess) sendIfRollbackPossible(k messageKind, body ...byte) {
	if p.CanRollBack() {
		_ = p.conn.send(k, body)
	}
}
