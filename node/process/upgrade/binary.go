package upgrade

import (
	"bytes"
	"context"
	gobuildinfo "debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/internal/buildinfo"
	"github.com/weir-lb/weir/node/process/fdpass"
	"github.com/weir-lb/weir/node/process/privsep"
)

// CheckBinary verifies that path is a weir binary that can take over from this process. When weir runs as root, the file and its
// parent directories must be writable by root only, since replacing the binary would grant root access. It returns the
// path to execute, with symbolic links resolved, because links in /proc can change although root owns them.
func CheckBinary(path string) (resolved string, err error) {
	if !filepath.IsAbs(path) {
		return "", fmt.Errorf("%q is not an absolute path", path)
	}
	resolved, err = filepath.EvalSymlinks(path)
	if err != nil {
		return "", fmt.Errorf("open() \"%s\" failed (%w)", path, errno.Of(err))
	}
	return resolved, checkResolvedBinary(path, resolved)
}

func checkResolvedBinary(path, resolved string) error {
	info, err := os.Stat(resolved)
	if err != nil {
		return fmt.Errorf("open() \"%s\" failed (%w)", path, errno.Of(err))
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%q is not a regular file", path)
	}
	if os.Geteuid() == 0 {
		if err := privsep.CheckOnlyRootCanModify(path, resolved, info); err != nil {
			return err
		}
	}
	theirs, err := gobuildinfo.ReadFile(resolved)
	if err != nil {
		return fmt.Errorf("%q is not a weir binary: %w", path, err)
	}
	if ours, known := debug.ReadBuildInfo(); known && theirs.Path != ours.Path {
		return fmt.Errorf("%q is not a weir binary: it was built from %s", path, theirs.Path)
	}
	return checkBinaryVersion(path, resolved)
}

// binaryCheckTimeout bounds the time that a binary takes to print its version.
const binaryCheckTimeout = 10 * time.Second

func checkBinaryVersion(path, resolved string) error {
	ctx, cancel := context.WithTimeout(context.Background(), binaryCheckTimeout)
	defer cancel()
	output, err := exec.CommandContext(ctx, resolved, "-v").CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot run %q: %w", path, err)
	}
	if _, version, _ := strings.Cut(string(output), "weir/"); buildinfo.IsTooOld(version) {
		return buildinfo.TooOldError(strconv.Quote(path))
	}
	return nil
}

// CommandFunc returns the command that runs a binary with this process's arguments, as the new process of an upgrade.
type CommandFunc func(path string) (*exec.Cmd, error)

// newProcessCommand checks the binary at path and returns the command that starts it for an upgrade.
func newProcessCommand(command CommandFunc, path string) (*exec.Cmd, error) {
	if command == nil {
		return nil, errors.New("binary upgrades are disabled in this process")
	}
	resolved, err := CheckBinary(path)
	if err != nil {
		return nil, err
	}
	cmd, err := command(path)
	if err == nil {
		cmd.Path = resolved
	}
	return cmd, err
}

// StartBinary starts the binary at path for an upgrade. It returns the handover connection, and a function that kills
// the process and waits for it to exit. If orphan is set, the new process does not remain a child of this one; see
// launcher.go.
func StartBinary(command CommandFunc, path string, orphan bool) (conn *os.File, kill func(), err error) {
	cmd, err := newProcessCommand(command, path)
	if err != nil {
		return nil, nil, err
	}
	conn, theirs, err := fdpass.SocketPair(syscall.SOCK_STREAM)
	if err != nil {
		return nil, nil, err
	}
	defer theirs.Close()
	cmd.ExtraFiles = []*os.File{theirs}
	var process *os.Process
	pidfd := -1
	if orphan {
		process, pidfd, err = startViaLauncher(cmd)
	} else {
		cmd.SysProcAttr.PidFD = &pidfd
		err = cmd.Start()
		process = cmd.Process
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("cannot start %q (%w)", path, errno.Of(err)), conn.Close())
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		if !orphan {
			_ = cmd.Wait() // ignore the exit status: the new process's exit is detected when the handover connection closes
		}
		waitForExit(pidfd)
	}()
	return conn, func() {
		if errors.Is(process.Kill(), syscall.EPERM) { // on EPERM, retry as the user that the new process runs as; any other error means that it has exited
			_ = privsep.Kill(process.Pid, syscall.SIGKILL)
		}
		<-exited
	}, nil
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
	_ = syscall.Close(fd) // no other goroutine uses the pidfd
}

// TestConfig runs a binary with this process's arguments plus -t. The error contains its output.
func TestConfig(command CommandFunc, path string) error {
	cmd, err := newProcessCommand(command, path)
	if err != nil {
		return err
	}
	var output bytes.Buffer
	cmd.Args = append(cmd.Args, "-t", "-q")
	cmd.Stdout = nil
	cmd.Stderr = &output
	cmd.SysProcAttr = nil
	if err := cmd.Start(); err != nil {
		return err
	}
	timeout := time.AfterFunc(lifecycle.DefaultUpgradeTimeout, func() { _ = cmd.Process.Kill() }) // ignore Kill's error: the process may have just exited
	err = cmd.Wait()
	switch text := strings.TrimSpace(strings.ReplaceAll("\n"+output.String(), "\nweir: ", "\n")); {
	case !timeout.Stop():
		return fmt.Errorf("the configuration test did not finish within %s", lifecycle.DefaultUpgradeTimeout)
	case err != nil && text != "":
		return errors.New(strings.ReplaceAll(text, "\n", "; "))
	}
	return err
}
