package node

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/errno"
)

// checkBinary verifies that path is a weir binary that supports upgrades. When running as root, only root may be able
// to write the file and its parent directories, since replacing it would grant root. It returns the path to execute,
// with symbolic links resolved: those in /proc can change although root owns them.
func checkBinary(path string) (resolved string, err error) {
	if !filepath.IsAbs(path) {
		return "", fmt.Errorf("%q is not an absolute path", path)
	}
	if resolved, err = filepath.EvalSymlinks(path); err != nil {
		return "", openError(path, err)
	}
	return resolved, checkResolved(path, resolved)
}

func checkResolved(path, resolved string) error {
	info, err := os.Stat(resolved)
	if err != nil {
		return openError(path, err)
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%q is no program", path)
	}
	if os.Geteuid() == 0 {
		if ownerOf(info) != 0 || info.Mode().Perm()&0o022 != 0 {
			return fmt.Errorf("%q is not started with the rights of root: others than root may write it; install it as root: install -m 755", path)
		}
		for _, p := range []string{path, resolved} {
			if dir, _, err := findReplaceable(p, replaceableByNonRoot); err != nil || dir != "" {
				return errors.Join(err, fmt.Errorf("%q is not started with the rights of root: others than root may write the folder %q, and exchange it", path, dir))
			}
		}
	}
	theirs, err := buildinfo.ReadFile(resolved)
	if err != nil {
		return fmt.Errorf("%q is no weir: %w", path, err)
	}
	if ours, known := debug.ReadBuildInfo(); known && theirs.Path != ours.Path {
		return fmt.Errorf("%q is no weir, but %s", path, theirs.Path)
	}
	ctx, cancel := context.WithTimeout(context.Background(), upgradeProbeTimeout)
	defer cancel()
	if err := exec.CommandContext(ctx, resolved, "help", "upgrade").Run(); err != nil {
		return fmt.Errorf("%q is a version of weir that cannot take over from a running one (%w): stop this one and start that", path, err)
	}
	return nil
}

// upgradeProbeTimeout bounds the check that a binary supports upgrades.
const upgradeProbeTimeout = 10 * time.Second

// replaceableByNonRoot reports whether a user other than root can replace an entry of a directory.
func replaceableByNonRoot(dir string, entry fs.FileInfo) bool {
	info, err := os.Lstat(dir)
	if err != nil || ownerOf(info) != 0 {
		return true
	}
	return info.Mode().Perm()&0o022 != 0 && (info.Mode()&fs.ModeSticky == 0 || entry == nil || ownerOf(entry) != 0)
}

// childProcess is a new process started for an upgrade.
type childProcess struct {
	conn    *os.File // handover connection
	process *os.Process
	exited  chan struct{} // closed when it has exited
}

// newProcessCommand checks the binary at path and returns the command that starts it for an upgrade.
func newProcessCommand(command func(binaryPath string) (*exec.Cmd, error), path string) (*exec.Cmd, error) {
	if command == nil {
		return nil, errors.New("there is no way to start a program")
	}
	resolved, err := checkBinary(path)
	if err != nil {
		return nil, err
	}
	cmd, err := command(path)
	if err == nil {
		cmd.Path = resolved
	}
	return cmd, err
}

// startNewProcess starts the binary at path for an upgrade. With orphan it does not remain a child of this process; see
// upgrade_launcher.go.
func startNewProcess(command func(binaryPath string) (*exec.Cmd, error), path string, orphan bool) (*childProcess, error) {
	cmd, err := newProcessCommand(command, path)
	if err != nil {
		return nil, err
	}
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	c := &childProcess{conn: os.NewFile(uintptr(fds[0]), "line"), exited: make(chan struct{})}
	theirs := os.NewFile(uintptr(fds[1]), "line")
	defer theirs.Close()
	cmd.ExtraFiles = []*os.File{theirs}
	pidfd := -1
	if orphan {
		c.process, pidfd, err = startOrphan(cmd)
	} else {
		cmd.SysProcAttr.PidFD = &pidfd
		err = cmd.Start()
		c.process = cmd.Process
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%q does not start (%w)", path, errno.Of(err)), c.conn.Close())
	}
	go func() {
		defer close(c.exited)
		if !orphan {
			_ = cmd.Wait() // the handover connection reports the exit
		}
		waitForExit(pidfd)
	}()
	return c, nil
}

// waitForExit waits on a pidfd for a process, which need not be a child, to exit. fd is -1 on kernels without pidfd.
func waitForExit(fd int) {
	if fd < 0 {
		return
	}
	ended := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(ended, -1); err != syscall.EINTR {
			break
		}
	}
	_ = syscall.Close(fd) // not shared
}

// kill kills the process and waits for it to exit.
func (c *childProcess) kill() {
	if errors.Is(c.process.Kill(), syscall.EPERM) { // any other error means that it has ended
		_ = kill(c.process.Pid, syscall.SIGKILL)
	}
	<-c.exited
}
