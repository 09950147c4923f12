package vip

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
)

const (
	hookTimeout         = 30 * time.Second // a virtual IP's "run=" program is killed after this time
	hookQueueLen        = 64               // maximum number of "run=" programs waiting to run
	hookShutdownTimeout = 2 * time.Second  // how long shutdown waits for "run=" programs
)

// hookRunner runs the "run=" programs of virtual IPs, one at a time.
type hookRunner struct {
	queue     chan *exec.Cmd
	done      chan struct{}
	startOnce sync.Once
}

func newHookRunner() *hookRunner {
	return &hookRunner{queue: make(chan *exec.Cmd, hookQueueLen), done: make(chan struct{})}
}

// enqueue queues the "run=" program of virtual IP v. The program's arguments are "take" or "release", the IP and the
// interface.
func (h *hookRunner) enqueue(v *config.VirtualIP, event, iface string) {
	if v.Run == "" {
		return
	}
	h.startOnce.Do(func() { go h.runQueue() })
	cmd := exec.Command(v.Run, event, v.Addr().String(), iface)
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	select {
	case h.queue <- cmd:
	default: // the queue is full because a hook hangs; drop this one
	}
}

func (h *hookRunner) runQueue() {
	defer close(h.done)
	for cmd := range h.queue {
		if unsafeHookReason(cmd.Path) != "" {
			continue
		}
		if err := cmd.Start(); err == nil {
			timer := time.AfterFunc(hookTimeout, func() { _ = cmd.Process.Kill() })
			_ = cmd.Wait() // the exit status is ignored
			timer.Stop()
		}
	}
}

// close waits briefly for the queued hooks.
func (h *hookRunner) close() {
	h.startOnce.Do(func() { close(h.done) })
	close(h.queue)
	select {
	case <-h.done:
	case <-time.After(hookShutdownTimeout):
	}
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
