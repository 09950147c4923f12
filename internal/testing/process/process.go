// Package process runs external programs for examples, benchmarks and tests. Each process writes to a log file, is
// killed when its parent exits for any reason, and is signaled only by its own PID.
package process

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// pollInterval is the time between two checks while waiting for a process.
const pollInterval = 20 * time.Millisecond

// Options describes the process to start.
type Options struct {
	Name    string   // used in error messages
	Program string   // a path, or a name looked up in PATH
	Args    []string // excluding the program name
	Env     []string // appended to this process's environment
	LogFile string   // file for stdout and stderr; truncated

	// Command, if set, replaces exec.Command. Use network.Host's Command to run the process on that host.
	Command func(program string, args ...string) *exec.Cmd
}

// Process is a running program. It has its own process group, so Ctrl-C reaches only the parent, which controls the
// shutdown order. Its methods are safe for concurrent use.
type Process struct {
	name    string
	logFile string
	proc    *os.Process
	done    chan struct{}
	err     error // the process's exit error; valid once done is closed
}

// Start starts a program.
func Start(o Options) (*Process, error) {
	out, err := os.Create(o.LogFile)
	if err != nil {
		return nil, fmt.Errorf("starting %s: %w", o.Name, err)
	}
	defer out.Close()
	command := o.Command
	if command == nil {
		command = exec.Command
	}
	cmd := command(o.Program, o.Args...)
	cmd.Env = append(os.Environ(), o.Env...)
	cmd.Stdout = out
	cmd.Stderr = out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	p := &Process{name: o.Name, logFile: o.LogFile, done: make(chan struct{})}
	started := make(chan error)
	go func() {
		// The kernel kills the child when the thread that started it exits, so reserve the thread for this goroutine.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		p.proc = cmd.Process
		started <- err
		if err == nil {
			p.err = cmd.Wait()
			close(p.done)
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("starting %s: %w", o.Name, err)
	}
	return p, nil
}

// Adopt returns a Process for a running program that something else started, such as the old process in an upgrade. Its
// exit status is not available.
func Adopt(name, log string, pid int) (*Process, error) {
	proc, err := os.FindProcess(pid)
	if err == nil {
		err = proc.Signal(syscall.Signal(0))
	}
	if err == nil && !isRunning(pid) { // signal 0 also succeeds for a zombie, so check /proc too
		err = os.ErrProcessDone
	}
	if err != nil {
		return nil, fmt.Errorf("attach to running process %s: %w", name, err)
	}
	p := &Process{name: name, logFile: log, proc: proc, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		for isRunning(pid) {
			time.Sleep(pollInterval)
		}
	}()
	return p, nil
}

// isRunning reports whether pid exists and has not exited. A zombie stays listed in /proc until it is reaped.
func isRunning(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, state, _ := strings.Cut(string(stat), ") ") // in /proc/PID/stat, the process state follows the parenthesized command name
	if err != nil || !strings.HasPrefix(state, "Z") {
		return err == nil
	}
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // empty if the process is gone by now
	return len(threads) > 1                                     // a zombie's remaining threads keep its files and ports open
}

// Name returns the name given to Start.
func (p *Process) Name() string { return p.name }

// PID returns the process ID.
func (p *Process) PID() int { return p.proc.Pid }

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// ExitStatus waits for the process to exit and describes how it did, such as "exit status 0".
func (p *Process) ExitStatus() string {
	<-p.done
	if p.err == nil {
		return "exit status 0"
	}
	return p.err.Error()
}

// ExitError waits for the process to exit and returns an error that describes the unexpected exit, with the last lines
// of output.
func (p *Process) ExitError() error {
	return fmt.Errorf("process %s has exited: %s%s", p.name, p.ExitStatus(), LastLines(p.logFile, 15))
}

// AwaitReady polls until ready returns nil. It returns an error if the process exits, the timeout expires or ctx is done
// first.
func (p *Process) AwaitReady(ctx context.Context, timeout time.Duration, ready func() error) error {
	deadline := time.After(timeout)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-p.done:
			return p.ExitError()
		case <-ctx.Done():
			return fmt.Errorf("canceled while waiting for %s to become ready", p.name)
		case <-deadline:
			return fmt.Errorf("%s did not become ready within %v: %w%s", p.name, timeout, err, LastLines(p.logFile, 15))
		case <-tick.C:
		}
	}
}

// Signal sends a signal. It does nothing if the process has exited.
func (p *Process) Signal(s syscall.Signal) {
	p.proc.Signal(s) // fails only if the process has exited
}

// Stop sends sig, kills the process if it is still running after timeout, and returns once it has exited.
func (p *Process) Stop(sig syscall.Signal, timeout time.Duration) {
	p.Signal(sig)
	select {
	case <-p.done:
	case <-time.After(timeout):
		p.Signal(syscall.SIGKILL)
		<-p.done
	}
}

// LastLines returns the last n lines of a file, each on a new indented line, for use in an error message. It returns ""
// if the file is empty or unreadable.
func LastLines(path string, n int) string {
	text, err := os.ReadFile(path)
	if err != nil || len(strings.TrimSpace(string(text))) == 0 {
		return ""
	}
	lines := strings.Split(strings.TrimRight(string(text), "\n"), "\n")
	lines = lines[max(0, len(lines)-n):]
	return "\n    " + strings.Join(lines, "\n    ")
}
