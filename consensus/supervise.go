package consensus

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/internal/durable"
)

// Reasons why an instance stopped.
var (
	// errRefused means that the cluster rejects this node. Only an operator can fix that.
	errRefused = errors.New("the cluster refuses this node")
	errRemoved = fmt.Errorf("%w: it was removed", errRefused)
	errCopied  = fmt.Errorf("%w: its data folder is a copy", errRefused)
	// errMissedRecovery means that the cluster was recovered without this node, so its log has diverged.
	errMissedRecovery = errors.New("the cluster was recovered without this node")
	errLowSpace       = errors.New("the disk is almost full")
	errRestart        = errors.New("this node starts Raft again")
)

// supervise keeps an instance running until c is closed.
func (c *Consensus) supervise(mux *streamMux) {
	if mux != nil {
		defer mux.close()
	}
	delay := c.o.Timeouts.Retry
	for c.ctx.Err() == nil {
		began := time.Now()
		err := c.runInstance(mux)
		if c.ctx.Err() != nil {
			break
		}
		if isPermanent(err) {
			break
		}
		if time.Since(began) > 2*delay || errors.Is(err, errRestart) {
			delay = c.o.Timeouts.Retry
		}
		c.sleep(c.ctx, delay)
		delay = min(2*delay, maxReopenDelay)
	}
	<-c.ctx.Done()
	c.setEngine(nil, errClosed)
}

// isPermanent reports whether err keeps Raft stopped until an operator intervenes.
func isPermanent(err error) bool { return errors.Is(err, errRefused) || errors.Is(err, ErrNewer) }

// markStopped records that Raft has stopped on this node and logs each cause once. Call it before any blocking cleanup.
func (c *Consensus) markStopped(err error) {
	if c.ctx.Err() != nil {
		return
	}
	c.setEngine(nil, err)
	switch {
	case errors.Is(err, errRestart) || !c.recordProblem(err):
	case isPermanent(err):
		c.o.Log.Error(fmt.Sprintf("cluster: Raft has stopped on this node: %v; %s%s", err, c.describeFallback(), recoveryHint(err)))
	default:
		c.o.Log.Error(fmt.Sprintf("cluster: Raft is interrupted on this node: %v; %s", err, c.describeFallback()))
	}
}

// describeFallback describes which state a node uses while Raft is stopped.
func (c *Consensus) describeFallback() string {
	if c.State().Index() == 0 {
		return "the configuration is in force without changes that were made at run time"
	}
	return "the last agreed state stays in use"
}

// recoveryHint returns the operator's fix for a permanent error.
func recoveryHint(err error) string {
	switch {
	case errors.Is(err, ErrNewer):
		return ". Nothing on disk was changed. Start the version of weir again that wrote it, or a newer one"
	case errors.Is(err, errRemoved):
		return ". To have it join again, as a new node, stop it, empty its data folder and start it"
	case errors.Is(err, errCopied):
		return ". To have it join as a new node, stop it, empty its data folder, give it a name of its own and start it"
	case errors.Is(err, errRefused):
		return ". To have it join again, as a new node, stop it, remove it from the cluster, empty its data folder and start it"
	}
	return ""
}

// recordProblem records why Raft stopped and reports whether the cause is new. The same error recurs each time the log
// is reopened.
func (c *Consensus) recordProblem(err error) bool {
	problem := err.Error()
	var errno syscall.Errno
	switch {
	case errors.Is(err, errLowSpace):
		problem = errLowSpace.Error() // ignore the amount of free space
	case errors.As(err, &errno):
		problem = errno.Error() // ignore which operation failed
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	isNew := c.lastProblem != problem
	c.lastProblem = problem
	return isNew
}

// clearProblem clears the recorded problem and reports whether there was one.
func (c *Consensus) clearProblem() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.lastProblem != ""
	c.lastProblem = ""
	return was
}

// sleep waits for d. It returns false if ctx is done first.
func (c *Consensus) sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// runInstance runs one Raft instance until c is closed or the instance fails.
func (c *Consensus) runInstance(mux *streamMux) error {
	lost, err := c.checkDataDir()
	if err == nil && mux != nil {
		err = c.checkWithCluster(lost)
	}
	var i *instance
	if err == nil {
		i, err = openInstance(&c.o, c.applied, mux, &c.changed)
	}
	if err != nil {
		c.markStopped(err)
		c.markStartupChecked()
		return c.quarantineIfCorrupt(err)
	}
	c.setEngine(i, nil)
	c.markStartupChecked()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { c.runDuties(ctx, i) })
	if mux != nil {
		wg.Go(func() { c.watchLeader(ctx, i) })
		wg.Go(func() { i.resumeReplication(ctx) })
	}
	if !i.hadState {
		wg.Go(func() { c.initLog(ctx, i, mux == nil) })
	}
	select {
	case err = <-i.fatalErr:
		c.markStopped(err)
		cancel()
		i.kill()
	case <-c.ctx.Done():
		i.close()
	}
	c.o.waitOrAbandon("its duties", wg.Wait)
	if err == nil {
		return errClosed
	}
	return c.quarantineIfCorrupt(err)
}

// quarantineIfCorrupt quarantines the log and marks it as lost if err means that it is corrupt or has diverged. It
// returns err.
func (c *Consensus) quarantineIfCorrupt(err error) error {
	damaged := errors.Is(err, ErrStoreDamaged) || errors.Is(err, ErrSnapshot) || errors.Is(err, ErrDamaged) || errors.Is(err, errMissedRecovery)
	if !damaged || c.o.Dir == "" {
		return err
	}
	to, moveErr := c.o.quarantine(c.o.raftDir())
	if moveErr == nil {
		moveErr = durable.MkdirAll(c.o.raftDir(), 0o700)
	}
	if moveErr == nil {
		moveErr = durable.WriteFile(c.o.lostMarkerPath(), []byte(err.Error()+"\n"), 0o600)
	}
	if moveErr != nil {
		c.o.Log.Error(fmt.Sprintf("cluster: the Raft log cannot be moved to quarantine: %v", moveErr))
	} else {
		c.o.Log.Warn(fmt.Sprintf("cluster: the Raft log was moved to %s; this node gets a new one from the others", to))
	}
	return err
}

// lostMarkerPath returns the path of a file that exists while the node has lost its log, and with it the record of its
// vote.
func (o *Options) lostMarkerPath() string { return filepath.Join(o.raftDir(), "lost") }

// checkDataDir checks the disk and the store before the log is opened. lost reports whether this node had a log that is
// now gone.
func (c *Consensus) checkDataDir() (lost bool, err error) {
	if c.o.Dir == "" || c.versionErr != nil {
		return false, c.versionErr
	}
	defer c.o.warnIfSlow("the disk answers slowly, or looking through the log takes long")()
	if free, err := c.o.freeSpace(c.o.Dir); err == nil && free < minSpaceToStart {
		return false, c.o.noSpaceError(free, minSpaceToStart)
	}
	if err := durable.MkdirAll(c.o.raftDir(), 0o700); err != nil {
		return false, err
	}
	if err := c.o.checkWritable(c.o.raftDir()); err != nil {
		return false, err
	}
	if err := c.o.Check(c.o.Dir); err != nil {
		return false, err
	}
	if err := c.o.removePartialSnapshots(); err != nil {
		return false, err
	}
	_, err = os.Stat(c.o.lostMarkerPath())
	if err == nil {
		return true, nil
	}
	_, err = os.Stat(c.o.storePath())
	return errors.Is(err, fs.ErrNotExist) && c.State().Index() > 0, nil
}

// initLog creates the log of a node that has none: immediately if it is standalone, and otherwise by joining or
// bootstrapping a cluster.
func (c *Consensus) initLog(ctx context.Context, i *instance, standalone bool) {
	if !standalone {
		c.joinOrBootstrap(ctx, i)
		return
	}
	if err := i.bootstrap(ctx, []server{{id: c.o.ID, addr: c.o.address()}}); err != nil {
		i.fail(err)
	}
}

// bootstrap initializes the log with the given voters.
func (i *instance) bootstrap(ctx context.Context, voters []server) error {
	return i.futures.wait(ctx, func() error { return i.raft.BootstrapCluster(voterConfiguration(voters)).Error() })
}

func voterConfiguration(voters []server) (conf raft.Configuration) {
	for _, v := range voters {
		conf.Servers = append(conf.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(v.id), Address: raft.ServerAddress(v.addr)})
	}
	return conf
}
