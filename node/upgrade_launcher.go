package node

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// systemd notices only the exit of its own children. A new process that the privileged process starts would be that one's child
// for as long as the old process has clients. So a launcher starts it and exits at once, and the kernel reparents it to systemd.

// LauncherName is the first argument of a process that must call Launch with the others.
const LauncherName = "weir: launcher"

// launcherPIDFD is the descriptor to which the launcher writes the process ID. Lower descriptors are inherited.
const launcherPIDFD = 4

// Launch starts the program args[0] with the arguments args[1:] in a new session, and does not wait for it.
func Launch(args []string) error {
	if len(args) < 2 {
		return errors.New("no program to launch")
	}
	syscall.CloseOnExec(launcherPIDFD)
	pid, err := syscall.ForkExec(args[0], args[1:], &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2, 3}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return fmt.Errorf("starting %q: %w", args[0], err)
	}
	_, err = syscall.Write(launcherPIDFD, []byte(strconv.Itoa(pid)))
	return err
}

// startOrphan starts cmd, which has one extra file, through a launcher. It returns the process and its pidfd, or -1.
func startOrphan(cmd *exec.Cmd) (_ *os.Process, pidfd int, err error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, -1, err
	}
	defer r.Close()
	// This binary's file has probably been replaced.
	cmd.Path, cmd.Args = "/proc/self/exe", append([]string{LauncherName, cmd.Path}, cmd.Args...)
	cmd.ExtraFiles = append(cmd.ExtraFiles, w)
	if err := errors.Join(cmd.Run(), w.Close()); err != nil {
		return nil, -1, err
	}
	text, err := io.ReadAll(r)
	if err != nil {
		return nil, -1, err
	}
	pid, err := strconv.Atoi(string(text))
	if err != nil {
		return nil, -1, err
	}
	if pidfd, err = unix.PidfdOpen(pid, 0); err != nil {
		pidfd = -1 // it has exited already, or the kernel is older than 5.3
	}
	process, err := os.FindProcess(pid)
	return process, pidfd, err
}
