// Package hook runs an operator's program with a time limit, and keeps the end of its output.
package hook

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// DefaultPath is the PATH variable for a program, in the form of an element of Command.Env.
const DefaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// nobodyID is the user and group ID of nobody, which is also the kernel's overflow ID.
const nobodyID = 65534

// Command is one call of a program.
type Command struct {
	Path    string
	Args    []string
	Env     []string // all of its environment
	Stdin   []byte
	Timeout time.Duration
	// Unprivileged runs the program without this process's capabilities, and as nobody if this process is root.
	Unprivileged bool
	// KillOnExit kills the program and its children if this process ends first.
	KillOnExit bool
}

// Run runs the program and returns the end of its output. It kills the program and its children when ctx is done.
func (c Command) Run(ctx context.Context) (output string, err error) {
	out, err := newOutputFile()
	if err != nil {
		return "", err
	}
	defer out.close()
	group := 0 // a new one, which the program leads
	if c.KillOnExit {
		watched, stop, err := startWatchdog()
		if err != nil {
			return "", err
		}
		defer stop()
		group = watched
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Path, c.Args...)
	cmd.Dir = "/"
	cmd.Env = c.Env
	if len(c.Stdin) > 0 {
		in, err := newInputFile(c.Stdin)
		if err != nil {
			return "", err
		}
		defer in.Close()
		cmd.Stdin = in
	}
	cmd.Stdout = out.file
	cmd.Stderr = out.file
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: group}
	cmd.Cancel = func() error {
		// A program in the watchdog's group may have left it for one of its own, as timeout(1) does.
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		return syscall.Kill(-cmp.Or(group, cmd.Process.Pid), syscall.SIGKILL)
	}
	run := (*exec.Cmd).Run
	if c.Unprivileged {
		run = runUnprivileged
	}
	exited := make(chan error, 1)
	go func() { exited <- run(cmd) }()
	for {
		select {
		case <-time.After(outputTrimInterval):
			out.trim()
		case err := <-exited:
			if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				err = fmt.Errorf("killed after %v", c.Timeout)
			}
			return out.tail(), err
		}
	}
}

// runUnprivileged must have a goroutine of its own. It changes the goroutine's thread, which the runtime then discards.
func runUnprivileged(cmd *exec.Cmd) error {
	runtime.LockOSThread() // ambient capabilities and Pdeathsig belong to the thread that starts the program
	if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0); err != nil && !errors.Is(err, unix.EINVAL) {
		return os.NewSyscallError("prctl", err) // EINVAL means that the kernel has no ambient capabilities
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	if os.Geteuid() != 0 {
		return cmd.Run()
	}
	cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobodyID, Gid: nobodyID}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("cannot start it as the user nobody: %w", err)
	}
	return cmd.Wait()
}
