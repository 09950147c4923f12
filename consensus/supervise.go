package consensus

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
)

// Reasons why a Raft instance stopped.
var (
	// errNodeRejected means that the cluster rejects this node. Only an operator can fix that.
	errNodeRejected  = errors.New("the cluster rejects this node")
	errNodeRemoved   = fmt.Errorf("%w: it was removed", errNodeRejected)
	errCopiedDataDir = fmt.Errorf("%w: this node's data directory is a copy of another node's", errNodeRejected)
	// errMissedRecovery means that a forced recovery from lost quorum took place without this node, so its log has
	// diverged.
	errMissedRecovery = errors.New("the cluster was force-recovered without this node, so its Raft log has diverged")
	errLowSpace       = errors.New("the disk is almost full")
	errRestart        = errors.New("this node is restarting Raft")
)

// superviseRaft runs Raft, and restarts it after a failure, until c is closed.
func (c *Consensus) superviseRaft(mux *streamMux) {
	if mux != nil {
		defer mux.close()
	}
	backoff := retry.Backoff{Min: c.opts.Timeouts.StoreReopenDelay, Max: maxStoreReopenDelay}
	delay := backoff.Min
	for c.ctx.Err() == nil {
		began := time.Now()
		err := c.opts.Tasks.Run("Raft supervisor", func() error { return c.runInstance(mux) })
		if isPanic(err) { // runInstance may not have come this far
			c.markStopped(err)
			c.markAdmissionChecked()
		}
		if c.ctx.Err() != nil || isPermanentError(err) {
			break
		}
		if errors.Is(err, errRestart) || (errors.Is(err, errMissedRecovery) && !c.hasRaftLogFile()) {
			delay = backoff.Min
			continue
		}
		if time.Since(began) > 2*delay || errors.Is(err, errLowSpace) { // checking for free space is cheap
			delay = backoff.Min
		}
		tick.Sleep(c.ctx, delay)
		delay = backoff.Next(delay)
	}
	<-c.ctx.Done()
	c.setEngine(nil, errClosed)
}

// isPermanentError reports whether err keeps Raft stopped until an operator intervenes.
func isPermanentError(err error) bool {
	return errors.Is(err, errNodeRejected) || errors.Is(err, state.ErrNewerFormat) || errors.Is(err, errClusterData) || isPanic(err)
}

// isPanic reports whether Raft stopped because of a panic. Restarting it would not help: the state machine is deterministic,
// and would panic at the same entry.
func isPanic(err error) bool {
	_, ok := errors.AsType[*task.PanicError](err)
	return ok
}

// markStopped records that Raft has stopped on this node and logs each cause once. Call it before any blocking cleanup.
func (c *Consensus) markStopped(err error) {
	if c.ctx.Err() != nil {
		return
	}
	c.setEngine(nil, err)
	switch {
	case errors.Is(err, errRestart) || !c.recordStopReason(err):
	case isPermanentError(err):
		c.opts.Log.Error(fmt.Sprintf("cluster: Raft has stopped on this node: %v; %s%s", err, c.describeFallbackState(), recoveryHint(err)))
	default:
		c.opts.Log.Error(fmt.Sprintf("cluster: Raft failed on this node and will be restarted: %v; %s", err, c.describeFallbackState()))
	}
}

// describeFallbackState returns log text that says what the node serves while Raft is stopped: the last known good
// state, or only its configuration file.
func (c *Consensus) describeFallbackState() string {
	if c.State().Index() == 0 {
		return "serving the configuration file without runtime changes"
	}
	return "serving the last known good state"
}

// recoveryHint returns the operator's fix for a permanent error.
func recoveryHint(err error) string {
	switch {
	case errors.Is(err, state.ErrNewerFormat):
		return ". Nothing on disk was changed. Run the weir version that wrote the data, or a newer one"
	case isPanic(err):
		return ". Report this bug, and restart the node with a version that fixes it"
	case errors.Is(err, errClusterData):
		return ". Restore that block, or start with an empty data directory"
	case errors.Is(err, errNodeRemoved):
		return ". To rejoin as a new node, stop it, empty its data directory and start it"
	case errors.Is(err, errCopiedDataDir):
		return ". To join as a new node, stop it, empty its data directory, give it a unique name and start it"
	case errors.Is(err, errNodeRejected):
		return ". To rejoin as a new node, stop it, remove it from the cluster, empty its data directory and start it"
	}
	return ""
}

// recordStopReason records why Raft stopped and reports whether the cause is new. The same error recurs each time the log
// is reopened.
func (c *Consensus) recordStopReason(err error) bool {
	problem := err.Error()
	var errno syscall.Errno
	switch {
	case errors.Is(err, errLowSpace):
		problem = errLowSpace.Error() // omit the amount of free space, which varies, so that the same error is logged only once
	case errors.As(err, &errno):
		problem = errno.Error() // compare only the errno, so that the same error from different operations is logged only once
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	isNew := c.lastStopReason != problem
	c.lastStopReason = problem
	return isNew
}

// clearStopReason clears the recorded reason why Raft stopped, and reports whether there was one.
func (c *Consensus) clearStopReason() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.lastStopReason != ""
	c.lastStopReason = ""
	return was
}

// runInstance runs one Raft instance until c is closed or the instance fails.
func (c *Consensus) runInstance(mux *streamMux) error {
	lost, err := c.checkDataDir()
	if err == nil && mux != nil {
		err = c.verifyLocalDataWithPeers(lost)
	}
	var i *raftInstance
	if err == nil {
		c.stoppedWithEmptyLog = false
		i, err = openInstance(&c.opts, c.appliedState, mux, &c.engineOrLeaderChanged)
	}
	if err != nil {
		c.markStopped(err)
		c.markAdmissionChecked()
		return c.quarantineIfCorrupt(err)
	}
	c.setEngine(i, nil)
	c.restartIfEpochEnded() // it may have ended while the log was opened
	c.markAdmissionChecked()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	var wg sync.WaitGroup
	startTask := func(name string, loop func()) {
		wg.Go(func() { c.opts.Tasks.Loop(ctx.Done(), name, loop) })
	}
	startTask("Raft maintenance", func() { c.maintenanceLoop(ctx, i) })
	if mux != nil {
		startTask("Raft leader watch", func() { c.watchLeader(ctx, i) })
		startTask("Raft replication", func() { i.triggerReplicationLoop(ctx) })
	}
	if !i.hadRaftState {
		startTask("Raft bootstrap", func() { c.initRaftLog(ctx, i) })
	}
	select {
	case err = <-i.fatalErr:
		c.markStopped(err)
		cancel()
		i.kill()
		c.stoppedWithEmptyLog = errors.Is(err, errRestart) && i.raft.LastIndex() == 0
	case <-c.ctx.Done():
		i.close()
	}
	c.opts.stopWithTimeout("background tasks", wg.Wait)
	if err == nil {
		return errClosed
	}
	return c.quarantineIfCorrupt(err)
}

// quarantineIfCorrupt quarantines the log and marks it as lost if err means that it is corrupt or has diverged. It
// returns err.
func (c *Consensus) quarantineIfCorrupt(err error) error {
	corrupt := errors.Is(err, ErrStoreCorrupt) || errors.Is(err, state.ErrCorruptSnapshot) ||
		errors.Is(err, state.ErrCorruptCommand) || errors.Is(err, errMissedRecovery)
	if !corrupt || c.opts.Dir == "" {
		return err
	}
	to, moveErr := c.opts.quarantine(c.opts.raftDir())
	if moveErr == nil {
		moveErr = durable.MkdirAll(c.opts.Host, c.opts.raftDir(), 0o700)
	}
	if moveErr == nil {
		moveErr = durable.WriteFile(c.opts.Host, c.opts.lostLogMarkerPath(), []byte(err.Error()+"\n"), 0o600)
	}
	switch {
	case moveErr != nil:
		c.opts.Log.Error(fmt.Sprintf("cluster: cannot move the unusable Raft log to quarantine: %v", moveErr))
	case c.opts.isStandalone():
		c.lostOnlyLogAt.Store(new(time.Now()))
		c.opts.Log.Warn(fmt.Sprintf("moved the unusable Raft log to %s; continuing with the last known good state, "+
			"which may lack the latest changes", to))
	default:
		c.opts.Log.Warn(fmt.Sprintf("cluster: moved the unusable Raft log to %s; this node will fetch a new one from the leader", to))
	}
	return err
}

// HasLostOnlyLogWithin reports whether this node is standalone and has recently replaced a corrupt log, of which there is no copy.
func (c *Consensus) HasLostOnlyLogWithin(period time.Duration) bool {
	at := c.lostOnlyLogAt.Load()
	return at != nil && time.Since(*at) < period
}

// lostLogMarkerPath returns the path of a marker file that records that this node has lost its Raft log, and with it the
// record of its vote.
func (o *Options) lostLogMarkerPath() string { return filepath.Join(o.raftDir(), "lost") }

// checkDataDir checks the disk and the store before the log is opened. lost reports whether this node of a cluster had a
// log that is now gone.
func (c *Consensus) checkDataDir() (lost bool, err error) {
	if c.opts.Dir == "" || c.stateTooNewErr != nil {
		return false, c.stateTooNewErr
	}
	defer c.opts.warnIfSlow("checking the data directory")()
	isFirstCheck := !c.checkedDataDir
	c.checkedDataDir = true
	if err := c.opts.checkDisk(); err != nil {
		if isFirstCheck && c.opts.isStandalone() {
			if err := c.replayWithoutRaft(); err != nil {
				c.opts.Log.Warn(fmt.Sprintf("cannot read the Raft log, so the latest runtime changes may be missing: %v", err))
			}
		}
		return false, err
	}
	if err := c.opts.checkStore(); err != nil {
		return false, err
	}
	if err := c.opts.removePartialSnapshots(); err != nil {
		return false, err
	}
	if c.opts.isStandalone() {
		return false, c.repairStandaloneLog()
	}
	if _, err := c.opts.Host.Stat(c.opts.lostLogMarkerPath()); err == nil {
		return true, nil
	}
	_, err = c.opts.Host.Stat(c.opts.storePath())
	return errors.Is(err, fs.ErrNotExist) && c.State().Index() > 0, nil
}

// initRaftLog creates the log of a node that has none: immediately if it is standalone, and otherwise by joining or
// bootstrapping a cluster.
func (c *Consensus) initRaftLog(ctx context.Context, i *raftInstance) {
	if !c.opts.isStandalone() {
		c.joinOrBootstrap(ctx, i)
		return
	}
	if err := i.bootstrap(ctx, []raftServer{{id: c.opts.ID, addr: c.opts.raftServerAddr()}}); err != nil {
		i.fail(err)
	}
}

// bootstrap initializes the log with the given voters.
func (i *raftInstance) bootstrap(ctx context.Context, voters []raftServer) error {
	return i.futures.wait(ctx, func() error { return i.raft.BootstrapCluster(voterConfiguration(voters)).Error() })
}

func voterConfiguration(voters []raftServer) (conf raft.Configuration) {
	for _, v := range voters {
		conf.Servers = append(conf.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(v.id), Address: raft.ServerAddress(v.addr)})
	}
	return conf
}
