package vip

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	hookTimeout = 30 * time.Second // a virtual IP's "run=" program is killed after this time
	// maxHookOutput is how many bytes of a program's output are kept, from the end.
	maxHookOutput = 600
	// hookOutputTrimInterval is how often the rest is discarded while the program runs.
	hookOutputTrimInterval = 100 * time.Millisecond
)

// execHook runs a "run=" program and returns the end of its output. It kills the program and its children when ctx is done.
func execHook(ctx context.Context, path string, args ...string) (output string, err error) {
	if reason := unsafeHookReason(path); reason != "" {
		return "", errors.New(reason)
	}
	// With a pipe, a child that outlives this process would die of SIGPIPE.
	fd, err := unix.MemfdCreate("hook output", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return "", os.NewSyscallError("memfd_create", err)
	}
	out := hookOutput{os.NewFile(uintptr(fd), "hook output")}
	defer out.close()
	// A script that opens /dev/stderr gets an offset of its own. If this fails, such output may be overwritten.
	_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_APPEND)

	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.Stdout = out.file
	cmd.Stderr = out.file
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	exited := make(chan error, 1)
	go func() { exited <- cmd.Run() }()
	for {
		select {
		case <-time.After(hookOutputTrimInterval):
			out.trim()
		case err := <-exited:
			if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				err = fmt.Errorf("killed after %v", hookTimeout)
			}
			return out.tail(), err
		}
	}
}

// hookOutput is a file in memory that receives a program's output. Its methods ignore errors, which only lose output.
type hookOutput struct{ file *os.File }

// tailOffset returns where the last maxHookOutput bytes start.
func (o hookOutput) tailOffset() int64 {
	info, err := o.file.Stat()
	if err != nil {
		return 0
	}
	return max(0, info.Size()-maxHookOutput)
}

// trim frees the memory of all but the tail.
func (o hookOutput) trim() {
	if length := o.tailOffset(); length > 0 {
		_ = unix.Fallocate(int(o.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, length)
	}
}

func (o hookOutput) tail() string {
	b := make([]byte, maxHookOutput)
	n, _ := o.file.ReadAt(b, o.tailOffset())
	return strings.TrimSpace(strings.ToValidUTF8(string(b[:n]), "?"))
}

// close frees the memory, and keeps a child in the background from using more.
func (o hookOutput) close() {
	_, _ = unix.FcntlInt(o.file.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_GROW)
	_ = o.file.Truncate(0)
	_ = o.file.Close()
}

// unsafeHookReason returns why the "run=" program at path must not run, or "". As root, weir runs only a file that root
// owns and no other user can modify or replace.
func unsafeHookReason(path string) string {
	if path == "" {
		return ""
	}
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return fmt.Sprintf(`cannot find the "run=" program: %v`, err)
	}
	info, err := os.Stat(real)
	switch {
	case err != nil || !info.Mode().IsRegular() || info.Mode()&0o111 == 0:
		return fmt.Sprintf(`the "run=" program %q is not an executable file`, path)
	case os.Geteuid() != 0:
		return ""
	case real != path: // a symlink could be retargeted later
		return fmt.Sprintf(`refusing to execute the "run=" program %q as root: its path contains a symbolic link; use %q`, path, real)
	}
	for at := path; ; at = filepath.Dir(at) {
		info, err := os.Stat(at)
		if err != nil {
			return fmt.Sprintf(`cannot check the permissions of the "run=" program: %v`, err)
		}
		sticky := info.IsDir() && info.Mode()&os.ModeSticky != 0
		if stat, ok := info.Sys().(*syscall.Stat_t); !ok || stat.Uid != 0 || (info.Mode()&0o022 != 0 && !sticky) {
			return fmt.Sprintf(`refusing to execute the "run=" program %q as root: %q is writable by other users`, path, at)
		}
		if at == filepath.Dir(at) {
			return ""
		}
	}
}
