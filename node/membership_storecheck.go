package node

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

// Exit codes of the store check process.
const (
	exitStoreOK        = 0
	exitStoreUnchecked = 1 // the check could not run
	exitStorePanic     = 2 // Go's exit code for a panic
	exitStoreCorrupt   = 3
)

// CheckStore is the main function of the process that checks the Raft store in a data directory; a corrupt store may
// crash it. It prints any problem and returns the exit code.
func CheckStore(dir string, stderr io.Writer) int {
	err := consensus.CheckStore(dir)
	if err == nil {
		return exitStoreOK
	}
	_, _ = fmt.Fprintln(stderr, err) // the exit code is enough
	if errors.Is(err, consensus.ErrStoreDamaged) {
		return exitStoreCorrupt
	}
	return exitStoreUnchecked
}

// checkStore checks the Raft store, in a subprocess if possible. It reports corruption only when certain, because a
// corrupt store is moved aside.
func (o *Options) checkStore(dir string) error {
	if o.StoreCheck == nil {
		return consensus.CheckStore(dir)
	}
	cmd, err := o.StoreCheck(dir)
	if err != nil {
		return fmt.Errorf("looking through the store: %w", err)
	}
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		return consensus.CheckStore(dir) // the binary may be inaccessible, as after a change of user
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		return storeCheckResult(err, firstLine(output.Bytes()))
	case <-time.After(storeCheckTimeout):
		_ = cmd.Process.Kill() // it may have exited; one blocked on disk I/O exits later
		return fmt.Errorf("looking through the store takes longer than %v", storeCheckTimeout)
	}
}

// storeCheckTimeout bounds the store check, which normally takes less than a second.
const storeCheckTimeout = time.Minute

// storeCheckResult converts the exit status of the check process to an error.
func storeCheckResult(err error, output []byte) error {
	ended, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return err // nil on success
	}
	status, _ := ended.Sys().(syscall.WaitStatus)
	crashed := status.Signaled() && (status.Signal() == syscall.SIGSEGV || status.Signal() == syscall.SIGBUS || status.Signal() == syscall.SIGABRT)
	if code := ended.ExitCode(); code == exitStoreCorrupt || code == exitStorePanic || crashed {
		return fmt.Errorf("%w: %s", consensus.ErrStoreDamaged, output)
	}
	return fmt.Errorf("looking through the store: %w: %s", err, output)
}

// firstLine returns the first line of a process's output, which for a crash is the cause.
func firstLine(out []byte) []byte {
	line, _, _ := bytes.Cut(bytes.TrimSpace(out), []byte("\n"))
	return line
}
