package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"time"

	"github.com/weir-lb/weir/consensus"
)

// Exit codes of the subprocess that checks the Raft store for corruption.
const (
	exitStoreOK          = 0
	exitStoreCheckNotRun = 1 // the check could not run
	exitStorePanic       = 2 // Go's exit code for a panic
	exitStoreCorrupt     = 3
)

// CheckRaftStore is the main function of the process that checks the Raft store in a data directory; a corrupt store may
// crash it. It prints any problem and returns the exit code.
func CheckRaftStore(dir string, stderr io.Writer) int {
	err := consensus.CheckStore(dir)
	if err == nil {
		return exitStoreOK
	}
	_, _ = fmt.Fprintln(stderr, err) // if this write fails, the exit code still reports the result
	if errors.Is(err, consensus.ErrStoreCorrupt) {
		return exitStoreCorrupt
	}
	return exitStoreCheckNotRun
}

// checkRaftStore writes the node's start count to disk and checks the Raft store for corruption. It runs each time
// before the Raft log is opened.
func (c *Cluster) checkRaftStore(dir string) error {
	if err := c.startupResources.Identity.PersistBootCount(); err != nil && c.Config() != nil { // only other nodes need the count
		return err
	}
	return c.opts.checkRaftStore(dir)
}

// checkRaftStore checks the Raft store, in a subprocess if possible. It reports corruption only when certain, because a
// corrupt store is moved aside.
func (o *Options) checkRaftStore(dir string) error {
	if o.RaftStoreCheckCommand == nil {
		return consensus.CheckStore(dir)
	}
	cmd, err := o.RaftStoreCheckCommand(dir)
	if err != nil {
		return fmt.Errorf("check Raft store integrity: %w", err)
	}
	var output bytes.Buffer
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		return consensus.CheckStore(dir) // check in-process: the binary may be inaccessible after a change of user
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case err := <-exited:
		cause, _, _ := bytes.Cut(bytes.TrimSpace(output.Bytes()), []byte("\n")) // keep the first line; a stack trace may follow
		return storeCheckResult(err, cause)
	case <-time.After(storeCheckTimeout):
		_ = cmd.Process.Kill() // ignore the error and do not wait: the process may have exited, or be blocked on disk I/O
		return fmt.Errorf("check Raft store integrity: timed out after %v", storeCheckTimeout)
	}
}

// storeCheckTimeout bounds the store check, which normally takes less than a second.
const storeCheckTimeout = time.Minute

// storeCheckResult converts the exit status of the check process to an error.
func storeCheckResult(err error, output []byte) error {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return err // nil if the check process succeeded
	}
	status, _ := exit.Sys().(syscall.WaitStatus)
	crashed := status.Signaled() && (status.Signal() == syscall.SIGSEGV || status.Signal() == syscall.SIGBUS || status.Signal() == syscall.SIGABRT)
	if code := exit.ExitCode(); code == exitStoreCorrupt || code == exitStorePanic || crashed {
		return fmt.Errorf("%w: %s", consensus.ErrStoreCorrupt, output)
	}
	return fmt.Errorf("check Raft store integrity: %w: %s", err, output)
}
