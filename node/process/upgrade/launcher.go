package upgrade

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

// systemd notices only the exit of its own children. In an upgrade, a new process started by the privileged process
// would remain that process's child for as long as the old process has clients. An intermediate launcher process
// therefore starts the new process and exits immediately, and the kernel reparents the new process to systemd.

// LauncherName is the argv[0] that marks a launcher process, which must call Launch with its remaining arguments.
const LauncherName = "weir: launcher"

// launcherPIDPipeFD is the descriptor to which the launcher writes the new process's PID. The new process inherits the
// lower descriptors.
const launcherPIDPipeFD = 4

// Launch starts the program args[0] with the arguments args[1:] in a new session, and does not wait for it.
func Launch(args []string) error {
	if len(args) < 2 {
		return errors.New("missing path of the binary to launch")
	}
	syscall.CloseOnExec(launcherPIDPipeFD)
	pid, err := syscall.ForkExec(args[0], args[1:], &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2, 3}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return fmt.Errorf("start %q: %w", args[0], err)
	}
	_, err = syscall.Write(launcherPIDPipeFD, []byte(strconv.Itoa(pid)))
	return err
}

// startViaLauncher starts cmd, which has one entry in ExtraFiles, through an intermediate launcher process. It returns
// the started process and its pidfd, or -1 if none is available.
func startViaLauncher(cmd *exec.Cmd) (_ *os.Process, pidfd int, err error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, -1, err
	}
	defer r.Close()
	// Use /proc/self/exe, because this binary's file has probably been replaced on disk.
	cmd.Args = append([]string{LauncherName, cmd.Path}, cmd.Args...)
	cmd.Path = "/proc/self/exe"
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
	pidfd, err = unix.PidfdOpen(pid, 0)
	if err != nil {
		pidfd = -1 // no pidfd: the process has already exited, or Linux is older than 5.3
	}
	process, err := os.FindProcess(pid)
	return process, pidfd, err
}
