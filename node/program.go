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

	"github.com/weir-lb/weir/config/errno"
)

// checkProgram tells whether the program at a path may take the place of this one: it is a weir. With the rights of root it must also be root's
// alone, with all the folders on the way to it: who could exchange it would be root.
// It returns the path to execute, which has no symbolic links: those in /proc can change although root owns them.
func checkProgram(path string) (resolved string, err error) {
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
		for _, way := range []string{path, resolved} {
			if folder, _, err := lead(way, rootAlone); err != nil || folder != "" {
				return errors.Join(err, fmt.Errorf("%q is not started with the rights of root: others than root may write the folder %q, and exchange it", path, folder))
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
	ctx, cancel := context.WithTimeout(context.Background(), helpPatience)
	defer cancel()
	if err := exec.CommandContext(ctx, resolved, "help", "upgrade").Run(); err != nil {
		return fmt.Errorf("%q is a version of weir that cannot take over from a running one (%w): stop this one and start that", path, err)
	}
	return nil
}

// helpPatience is how long a program may take to say that it knows upgrades.
const helpPatience = 10 * time.Second

// rootAlone tells whether others than root may put something else in the place of an entry of a folder.
func rootAlone(folder string, entry fs.FileInfo) bool {
	info, err := os.Lstat(folder)
	if err != nil || ownerOf(info) != 0 {
		return true
	}
	return info.Mode().Perm()&0o022 != 0 && (info.Mode()&fs.ModeSticky == 0 || entry == nil || ownerOf(entry) != 0)
}

// child is a program that was started to take the place of this one.
type child struct {
	line    *os.File // to it
	process *os.Process
	gone    chan struct{} // closed when it has ended
}

// successorCommand checks the program at a path and returns the command that starts it as a successor.
func successorCommand(command func(program string) (*exec.Cmd, error), path string) (*exec.Cmd, error) {
	if command == nil {
		return nil, errors.New("there is no way to start a program")
	}
	resolved, err := checkProgram(path)
	if err != nil {
		return nil, err
	}
	cmd, err := command(path)
	if err == nil {
		cmd.Path = resolved
	}
	return cmd, err
}

// startSuccessor starts the program at a path as the successor of the one that serves. With orphan it does not remain a child of
// this process; see launcher.go.
func startSuccessor(command func(program string) (*exec.Cmd, error), path string, orphan bool) (*child, error) {
	cmd, err := successorCommand(command, path)
	if err != nil {
		return nil, err
	}
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	c := &child{line: os.NewFile(uintptr(fds[0]), "line"), gone: make(chan struct{})}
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
		return nil, errors.Join(fmt.Errorf("%q does not start (%w)", path, errno.Of(err)), c.line.Close())
	}
	go func() {
		defer close(c.gone)
		if !orphan {
			_ = cmd.Wait() // the line tells that it has ended
		}
		awaitEnd(pidfd)
	}()
	return c, nil
}

// awaitEnd waits for the end of a process, which may be no child of this one, by its pidfd. Where the kernel has none, fd is -1.
func awaitEnd(fd int) {
	if fd < 0 {
		return
	}
	ended := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(ended, -1); err != syscall.EINTR {
			break
		}
	}
	_ = syscall.Close(fd) // nobody else has it
}

// kill ends the program whatever it does, and waits until it has ended.
func (c *child) kill() {
	if errors.Is(c.process.Kill(), syscall.EPERM) { // any other error means that it has ended
		_ = kill(c.process.Pid, syscall.SIGKILL)
	}
	<-c.gone
}
