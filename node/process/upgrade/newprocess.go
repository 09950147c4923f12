package upgrade

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/failover/bgp"
	"github.com/weir-lb/weir/node/process/fdpass"
	"github.com/weir-lb/weir/node/process/replica"
)

// Node is what an upgrade needs from the old process. Its methods are called from those of NewProcess.
type Node interface {
	// ReleaseResources gives up what only one process can hold: the data directory, the cluster membership, the control
	// socket and the pid file.
	ReleaseResources()
	// APISockets returns the listening sockets of api_listen, which the node keeps open for a rollback.
	APISockets() []*os.File
	// WriteRuntimeChanges serializes the changes made at runtime, such as to upstream servers, for the new process,
	// unless it can read them from the data directory.
	WriteRuntimeChanges(io.Writer) error
	// WriteHistory writes the history of statistics and events.
	WriteHistory(io.Writer) error
	// WriteLookupResults writes the discovered servers that are newer than the committed ones.
	WriteLookupResults(io.Writer) error
	// WriteAuditLog writes the audit log, unless the new process can read all of it from the data directory.
	WriteAuditLog(io.Writer) error
	// WriteVirtualIPs writes what the new process cannot learn about the virtual IPs from the kernel.
	WriteVirtualIPs(io.Writer) error

	// ReclaimFiles, Rejoin and Promote undo ReleaseResources when an upgrade is rolled back, and are called in this
	// order. Rejoin fails while the new process still holds the data directory, and is retried. Promote receives
	// Rejoin's last error and returns an error for everything that could not be restored.
	ReclaimFiles()
	Rejoin() error
	Promote(rejoinErr error) error

	// ReopenLogs reopens the log files and logs any error.
	ReopenLogs() error

	// OnUpgradeCompleted or OnUpgradeRolledBack is called when the upgrade ends. quit and reload report commands that
	// arrived during the upgrade and must still be executed.
	OnUpgradeCompleted(pid int, version string)
	OnUpgradeRolledBack(err error, quit, reload bool)
}

// Options configures the old process's side of an upgrade.
type Options struct {
	Node           Node
	Balancer       *lb.Balancer
	SetDrained     func(on bool)
	Replication    *replica.Replicator
	Speaker        *bgp.Speaker // may be nil
	Log            *errorlog.Logger
	Tasks          *task.Supervisor
	Version        string   // this process's weir version
	ControlSockets []string // the first is the one that root uses
	// Handovers holds the state of the features. The kinds below admin.FirstHandoverKind are written by Node instead.
	Handovers []admin.Handover

	Timeout        time.Duration // how long the new process may take to start serving
	RollbackWindow time.Duration // how long the old process stays ready to roll back once the new one serves
}

// NewProcess is the old process's handle to the process that replaces it. It is not safe for concurrent use: the main
// loop receives from Messages, Timeout and HealthCheckResult, and calls the corresponding Handle method. Those three channels
// are nil for a nil NewProcess.
type NewProcess struct {
	opts              Options
	conn              *handoverConn
	kill              func()
	messages          chan HandoverMessage // closed when the connection breaks
	stageTimer        *time.Timer          // timeout of the current stage
	healthCheckResult chan error           // result of probing the new process during the --watch period

	backgroundCtx  context.Context // context for probing the new process
	stopBackground func()
	upgradeMarkers []io.Closer // they make control socket clients wait during the upgrade

	remoteHello       helloBody
	stage             upgradeStage
	failureReason     string    // why the upgrade failed
	quitRequested     bool      // exit as soon as the new process serves
	reloadPending     bool      // whichever process survives the upgrade must reload its configuration
	nodeDraining      bool      // "weir node drain" is active
	reacquireDeadline time.Time // when a rollback stops retrying Node.Rejoin
}

// upgradeStage is the progress of an upgrade.
type upgradeStage int

const (
	stageStarting            upgradeStage = iota
	stageResourcesHandedOver              // the new process has the data directory, cluster membership, control socket and pid file
	stageRollingBack                      // the new process has exited, and this one is reacquiring the resources
	stageRollbackWindow                   // the new process is serving; a rollback is still possible
	stageDone                             // the upgrade is complete
)

const (
	stateChunkSize    = 64 << 10        // bytes of state per message to the new process
	commitSendTimeout = 5 * time.Second // timeout for sending msgCommitUpgrade
	// reacquireResourcesTimeout bounds how long a rollback waits for the failed new process to release the data directory and other
	// exclusive resources.
	reacquireResourcesTimeout = 5 * time.Second
	reacquireRetryInterval    = 50 * time.Millisecond
)

// BeginHandover begins the handover to a process that was just started; see StartBinary for f and kill.
func BeginHandover(f *os.File, kill func(), o Options) (*NewProcess, error) {
	c, err := openConn(f)
	if err == nil {
		err = c.setWriteTimeout(o.Timeout) // a hung new process must not block this one
	}
	if err != nil {
		kill()
		return nil, err
	}
	p := &NewProcess{
		opts: o, conn: c, kill: kill,
		messages: make(chan HandoverMessage), stageTimer: time.NewTimer(o.Timeout), healthCheckResult: make(chan error, 1),
	}
	p.backgroundCtx, p.stopBackground = context.WithCancel(context.Background())
	go func(messages chan<- HandoverMessage) {
		defer close(messages)
		defer o.Tasks.Recover("upgrade")
		for {
			m, err := c.receive()
			if err != nil {
				return
			}
			messages <- m
		}
	}(p.messages)
	return p, nil
}

// PID returns the ID of the new process, or 0 until it has identified itself.
func (p *NewProcess) PID() int { return p.remoteHello.PID }

// OwnsExclusiveResources reports whether the new process has been given the data directory, cluster membership, control
// socket and pid file. p may be nil.
func (p *NewProcess) OwnsExclusiveResources() bool { return p != nil && p.stage > stageStarting }

// Messages returns the channel of messages from the new process, to be passed to HandleMessage.
func (p *NewProcess) Messages() <-chan HandoverMessage {
	if p == nil {
		return nil
	}
	return p.messages
}

// Timeout returns the channel that fires when the current upgrade stage times out; the caller then calls HandleTimeout.
func (p *NewProcess) Timeout() <-chan time.Time {
	if p == nil {
		return nil
	}
	return p.stageTimer.C
}

// HandleMessage advances the upgrade. open is false when the connection has closed.
func (p *NewProcess) HandleMessage(m HandoverMessage, open bool) {
	if !open {
		p.handleExit()
		return
	}
	defer fdpass.CloseAll(m.fds)
	var err error
	switch m.kind {
	case msgHello:
		err = json.Unmarshal(m.body, &p.remoteHello)
		if err == nil {
			err = p.conn.sendHello(p.opts.Version)
		}
	case msgRequestHandover:
		err = p.handOverResources()
	case msgReadyToAccept:
		err = p.handOverClients()
	case msgServing:
		p.stage = stageRollbackWindow
		err = p.conn.setWriteTimeout(0)
		p.opts.Log.Logf(errorlog.Notice, 0,
			"upgrade: new process %d (weir/%s) is accepting clients; this process stands by for %s in case of a rollback",
			p.remoteHello.PID, p.remoteHello.Version, p.opts.RollbackWindow)
		p.startRollbackWindow()
	case msgReloaded:
		p.reloadPending = true
	case msgDrainChanged:
		p.nodeDraining = bytes.Equal(m.body, []byte{1})
		p.opts.SetDrained(p.nodeDraining)
	case msgRollback: // the new process asks for a rollback; it has released the data directory and is draining its clients
		p.failureReason = "the new process received a quit signal"
		p.kill = func() {}
		p.handleExit()
	case msgReopenLogs:
		_ = p.opts.Node.ReopenLogs()
	case msgStartupFailed:
		p.failureReason = string(m.body)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		p.HandleTimeout()
	case err != nil && p.stage < stageDone:
		p.failureReason = err.Error()
		p.kill() // killing the new process closes the handover connection, which starts the rollback
	}
}

// HandleTimeout retries a rollback, or kills a new process that is not ready in time.
func (p *NewProcess) HandleTimeout() {
	switch {
	case p.stage == stageRollingBack:
		p.reacquireResources()
	case p.stage < stageRollbackWindow:
		p.failureReason = fmt.Sprintf("the new process was not ready within %s", p.opts.Timeout)
		p.kill()
	}
}

// handOverResources releases the data directory, cluster membership, control socket and pid file, and sends the
// listening sockets to the new process.
func (p *NewProcess) handOverResources() error {
	own, activated, err := p.opts.Balancer.ExportListenSockets()
	if err != nil {
		return err
	}
	defer closeFiles(slices.Concat(own, activated))
	queue, err := p.opts.Replication.DupConnQueueFiles()
	if err != nil {
		return err
	}
	defer closeFiles(queue)
	if err := p.conn.send(msgReplicaConnQueue, nil, queue...); err != nil {
		return err
	}
	p.stage = stageResourcesHandedOver
	p.nodeDraining = p.opts.Balancer.Readiness() == lb.Draining
	for _, path := range p.opts.ControlSockets {
		// If this fails, control socket commands fail during the upgrade instead of waiting.
		if marker, err := control.MarkUpgradeInProgress(path); err == nil {
			p.upgradeMarkers = append(p.upgradeMarkers, marker)
		}
	}
	p.opts.Node.ReleaseResources()
	changesErr := p.sendStream(msgRuntimeChanges, p.opts.Node.WriteRuntimeChanges)
	historyErr := p.sendStream(msgStatsAndEventHistory, p.opts.Node.WriteHistory)
	lookupsErr := p.sendStream(msgLookupResults, p.opts.Node.WriteLookupResults)
	apiSocketsErr := p.conn.sendFiles(msgAPISockets, p.opts.Node.APISockets())
	auditErr := p.sendStream(msgAuditLog, p.opts.Node.WriteAuditLog)
	vipErr := p.sendStream(msgVirtualIPs, p.opts.Node.WriteVirtualIPs)
	featuresErr := p.sendFeatureStates()
	if err := errors.Join(changesErr, historyErr, auditErr, lookupsErr, apiSocketsErr, vipErr, featuresErr); err != nil {
		return err
	}
	return errors.Join(p.conn.sendFiles(msgSockets, own), p.conn.sendFiles(msgActivatedSockets, activated), p.conn.send(msgHandoverDone, nil))
}

// sendFeatureStates sends the states that have no fixed place among the messages.
func (p *NewProcess) sendFeatureStates() error {
	for _, h := range p.opts.Handovers {
		if h.Kind < admin.FirstHandoverKind {
			continue
		}
		if err := p.sendStream(messageKind(h.Kind), h.Save); err != nil {
			return err
		}
	}
	return nil
}

// clearUpgradeInProgress removes the markers of the control sockets.
func (p *NewProcess) clearUpgradeInProgress() {
	for _, marker := range p.upgradeMarkers {
		_ = marker.Close()
	}
	p.upgradeMarkers = nil
}

// closeFiles closes the duplicate descriptors that were made to send to the new process.
func closeFiles(files []*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}

// sendStream sends the output of write as messages of kind k.
func (p *NewProcess) sendStream(k messageKind, write func(io.Writer) error) error {
	out := bufio.NewWriterSize(messageWriter{p.conn, k}, stateChunkSize)
	return errors.Join(write(out), out.Flush())
}

// handOverBGPSessions sends the BGP sessions to the new process. This one keeps their sockets open, so that the routes outlast a
// rollback.
func (p *NewProcess) handOverBGPSessions() error {
	for _, session := range p.opts.Speaker.Detach() {
		var files []*os.File
		if session.Socket != nil {
			files = append(files, session.Socket)
		}
		if err := p.conn.send(msgBGPSession, session.State, files...); err != nil {
			return err
		}
	}
	return nil
}

// handOverClients stops accepting and sends the balancer's state to the new process.
func (p *NewProcess) handOverClients() error {
	if err := p.handOverBGPSessions(); err != nil {
		return err
	}
	b := p.opts.Balancer
	if err := b.PauseAccept(); err != nil {
		return err
	}
	if err := p.sendStream(msgBalancerState, b.SaveUpgradeState); err != nil {
		p.opts.Log.Logf(errorlog.Alert, 0, "upgrade: failed to send some runtime state (server health, sessions, rate limits) to the new process: %s", err)
	}
	if p.nodeDraining {
		if err := p.conn.send(msgNodeWasDraining, nil); err != nil {
			return err
		}
	}
	return p.conn.send(msgStartAccepting, nil)
}

// handleExit handles the exit of the new process by rolling back the upgrade, unless the upgrade is already complete.
func (p *NewProcess) handleExit() {
	p.stageTimer.Stop()
	p.stopBackground()
	p.messages = nil
	if p.stage == stageDone {
		return
	}
	p.kill() // kill the new process in case it closed the handover connection but is still running
	p.failureReason = cmp.Or(p.failureReason, "the new process exited unexpectedly; see the error log")
	switch p.stage {
	case stageStarting:
		p.finishRollback(nil)
		return
	case stageRollbackWindow:
		p.failureReason = "during the watch period, " + p.failureReason
	}
	p.stage = stageRollingBack
	p.reacquireDeadline = time.Now().Add(reacquireResourcesTimeout)
	b := p.opts.Balancer
	b.ResumeAccept() // resume accepting clients before the slower rollback steps
	if !p.nodeDraining && b.Readiness() == lb.Draining {
		p.opts.SetDrained(false)
	}
	p.opts.Speaker.Start()
	p.opts.Replication.Stop()
	p.opts.Node.ReclaimFiles()
	p.reacquireResources()
}

// reacquireResources takes back the data directory and the other exclusive resources, and completes the rollback. If
// the new process still holds them, it schedules a retry instead of blocking the main loop.
func (p *NewProcess) reacquireResources() {
	err := p.opts.Node.Rejoin()
	if err != nil && time.Now().Before(p.reacquireDeadline) {
		p.stageTimer.Reset(reacquireRetryInterval)
		return
	}
	p.finishRollback(p.opts.Node.Promote(err))
}

// finishRollback ends a failed upgrade. rollbackErr describes what could not be reacquired.
func (p *NewProcess) finishRollback(rollbackErr error) {
	p.clearUpgradeInProgress()
	_ = p.conn.Close()
	err := fmt.Errorf("upgrade failed, old process %d keeps serving: %s", os.Getpid(), p.failureReason)
	p.opts.Node.OnUpgradeRolledBack(errors.Join(err, rollbackErr), p.quitRequested, p.reloadPending)
}

// Stop prepares for the immediate exit of this (old) process. A new process that is not serving yet is killed, and the
// pid file and sockets are reclaimed from it so that they are removed at exit.
func (p *NewProcess) Stop() {
	switch {
	case p.stage == stageRollbackWindow: // complete the upgrade now: the service manager must learn the new PID before this process exits
		p.commitUpgrade()
	case p.stage < stageRollbackWindow:
		p.kill()
		if p.stage == stageResourcesHandedOver {
			p.opts.Node.ReclaimFiles()
			p.opts.Balancer.TakeOverSocketFiles()
		}
	}
}

// Quit makes this old process quit during an upgrade. It kills the new process if that has taken over nothing yet, and
// otherwise completes the upgrade as soon as the new process is serving.
func (p *NewProcess) Quit() {
	if p.stage == stageStarting {
		p.kill()
	}
	p.SkipRollbackWindow()
}

// SkipRollbackWindow completes the upgrade as soon as the new process is serving. This process quits even if the upgrade fails.
func (p *NewProcess) SkipRollbackWindow() {
	p.quitRequested = true
	if p.stage == stageRollbackWindow {
		p.commitUpgrade()
	}
}

// commitUpgrade completes the upgrade; after it, no rollback is possible.
func (p *NewProcess) commitUpgrade() {
	p.clearUpgradeInProgress() // remove the upgrade-in-progress marker first, so that the new process can create it for a later upgrade
	if err := errors.Join(p.conn.setWriteTimeout(commitSendTimeout), p.conn.send(msgCommitUpgrade, nil), p.conn.setWriteTimeout(0)); err != nil {
		p.handleExit()
		return
	}
	p.stageTimer.Stop()
	p.stage = stageDone
	_ = p.opts.Speaker.Close() // it only closes this process's copies of the sockets
	p.opts.Replication.EndRollbackStandby()
	p.opts.Node.OnUpgradeCompleted(p.remoteHello.PID, p.remoteHello.Version)
}
