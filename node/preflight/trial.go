package preflight

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/bundle"
)

// Trial loads a version in a subprocess, which has no privileges, writes no file and binds no port.
type Trial struct {
	Command *exec.Cmd // runs RunSubprocess
	Tasks   *task.Supervisor

	LoadOptions config.Options // those with which Local was loaded
	Local       *config.Config
	Version     *bundle.Bundle
	// ReadFile reads a file to which the subprocess is denied access.
	ReadFile func(name string) ([]byte, error)

	Budget  Budget
	Timeout time.Duration
	// IsMemoryLow reports whether the node is about to run out of memory, for example because other processes grow too.
	IsMemoryLow func() bool
}

// trialRequest is the first message to the subprocess. Both sides run the same binary, so the messages have no version.
type trialRequest struct {
	LoadOptions config.Options
	LocalFiles  map[string][]byte
	Version     *bundle.Bundle
	MaxBytes    int64
}

// trialMessage is a message from the subprocess: the request for a file, or else the result.
type trialMessage struct {
	ReadFile  string
	Error     string
	LoadBytes int64
}

// fileResponse answers the request for a file.
type fileResponse struct {
	Data []byte
	OK   bool
}

// ErrNotStarted means that the subprocess could not be started, so nothing is known about the version.
var ErrNotStarted = errors.New("cannot start the process that tests the version")

const (
	// memoryPollInterval is short enough that a process cannot touch more than some megabytes between two measurements.
	memoryPollInterval = 5 * time.Millisecond
	trialTaskName      = "trial load"
)

// Run returns the most memory that the load took at one time, in bytes, or why the version cannot be loaded.
func (t *Trial) Run(ctx context.Context) (loadBytes int64, err error) {
	cmd := t.Command
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // signals from the terminal are for the node
	stderr := &prefixBuffer{}
	cmd.Stderr = stderr
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	err = errors.Join(inErr, outErr)
	if err == nil {
		err = cmd.Start()
	}
	if errors.Is(err, fs.ErrPermission) {
		return 0, fmt.Errorf("%w: %v; allow the worker user to execute the weir binary", ErrNotStarted, err)
	}
	if err != nil {
		return 0, fmt.Errorf("%w: %v", ErrNotStarted, err)
	}
	// Do not wait for the killed process, which may be blocked on disk I/O. The goroutine reaps it.
	defer func() { _ = cmd.Process.Kill() }() // it may have exited already

	var result trialMessage
	done := make(chan error, 1)
	go func() {
		err := t.Tasks.Run(trialTaskName, func() error { return t.exchange(stdin, stdout, &result) })
		exit := errors.Join(stdin.Close(), cmd.Wait())
		if err != nil {
			err = t.explainExit(exit, stderr.String())
		}
		done <- err
	}()
	if err := t.supervise(ctx, done); err != nil {
		return 0, err
	}
	if result.Error != "" {
		return 0, errors.New(result.Error)
	}
	return result.LoadBytes, t.Budget.checkLoad(result.LoadBytes)
}

// exchange sends the request, and serves files until the subprocess sends its result.
func (t *Trial) exchange(stdin io.Writer, stdout io.Reader, result *trialMessage) error {
	request := trialRequest{LoadOptions: t.LoadOptions, LocalFiles: map[string][]byte{}, Version: t.Version, MaxBytes: t.Budget.bytes()}
	for _, f := range t.Local.Files {
		request.LocalFiles[f.Name] = f.Text
	}
	out := gob.NewEncoder(stdin)
	in := gob.NewDecoder(stdout)
	if err := out.Encode(request); err != nil {
		return err
	}
	for {
		var m trialMessage
		if err := in.Decode(&m); err != nil {
			return err
		}
		if m.ReadFile == "" {
			*result = m
			return nil
		}
		data, err := t.ReadFile(m.ReadFile)
		if err := out.Encode(fileResponse{Data: data, OK: err == nil}); err != nil {
			return err
		}
	}
}

// supervise returns the error from done, or the limit that the subprocess has exceeded before.
func (t *Trial) supervise(ctx context.Context, done <-chan error) error {
	deadline := time.NewTimer(t.Timeout)
	defer deadline.Stop()
	poll := time.NewTicker(memoryPollInterval)
	defer poll.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-deadline.C:
			return fmt.Errorf("the version did not load within %s; it is too large, or it waits for DNS or a file", t.Timeout)
		case <-poll.C:
		}
		used := privateMemory(t.Command.Process.Pid)
		if used > t.Budget.bytes() {
			return t.Budget.errExceededByLoad()
		}
		if used > minBudget && t.IsMemoryLow() {
			return fmt.Errorf("this node was about to run out of memory when loading the version had taken %s", megabytes(used))
		}
	}
}

// privateMemory returns the resident memory of a process without its mapped files, or 0 if it has exited.
func privateMemory(pid int) int64 {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	var size, resident, shared int64
	_, _ = fmt.Sscan(string(text), &size, &resident, &shared)
	return (resident - shared) * int64(os.Getpagesize())
}

// explainExit returns why the subprocess has ended without a result.
func (t *Trial) explainExit(exit error, stderr string) error {
	if strings.Contains(stderr, "out of memory") || strings.Contains(stderr, "cannot allocate memory") {
		return t.Budget.errExceededByLoad()
	}
	if status, ok := errors.AsType[*exec.ExitError](exit); ok {
		if wait, _ := status.Sys().(syscall.WaitStatus); wait.Signal() == syscall.SIGKILL {
			return errors.New("the process that tests the version was killed, probably because this node ran out of memory")
		}
		exit = status
	}
	cause, _, _ := strings.Cut(strings.TrimSpace(stderr), "\n") // a stack trace may follow
	return fmt.Errorf("the version crashed the process that tests it (%v): %s", exit, cause)
}

// prefixBuffer keeps the beginning of what is written to it.
type prefixBuffer struct{ kept bytes.Buffer }

func (b *prefixBuffer) Write(p []byte) (int, error) {
	const limit = 1024
	b.kept.Write(p[:min(len(p), limit-b.kept.Len())])
	return len(p), nil
}

func (b *prefixBuffer) String() string { return b.kept.String() }
