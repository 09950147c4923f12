package address

import (
	"context"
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
	hookTimeout         = 30 * time.Second // a hook is killed after this time
	hookQueueLen        = 64               // hooks that may wait for the running one
	hookShutdownTimeout = 2 * time.Second  // how long shutdown waits for hooks
)

// hooks runs the "run=" programs of virtual IPs, one at a time.
type hooks struct {
	calls chan *exec.Cmd
	done  chan struct{}
	once  sync.Once
}

func newHooks() *hooks {
	return &hooks{calls: make(chan *exec.Cmd, hookQueueLen), done: make(chan struct{})}
}

// run queues the hook of an address. Its arguments are "take" or "release", the address and the interface.
func (h *hooks) run(v *config.VirtualIP, event, at string) {
	if v.Run == "" {
		return
	}
	h.once.Do(func() { go h.work() })
	cmd := exec.Command(v.Run, event, v.Addr().String(), at)
	cmd.Dir, cmd.Env = "/", []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	select {
	case h.calls <- cmd:
	default: // the queue is full: a hook hangs
	}
}

func (h *hooks) work() {
	defer close(h.done)
	for cmd := range h.calls {
		if checkHook(cmd.Path) != "" {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), hookTimeout)
		if err := cmd.Start(); err == nil {
			stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
			_ = cmd.Wait() // the exit status is ignored
			stop()
		}
		cancel()
	}
}

// close waits briefly for the queued hooks.
func (h *hooks) close() {
	h.once.Do(func() { close(h.done) })
	close(h.calls)
	select {
	case <-h.done:
	case <-time.After(hookShutdownTimeout):
	}
}

// checkHook returns why a hook must not run, or "". As root, it runs only a file that root owns and no other user can
// modify or replace.
func checkHook(path string) string {
	if path == "" {
		return ""
	}
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return fmt.Sprintf("the program of \"run=\" is not there: %v", err)
	}
	info, err := os.Stat(real)
	switch {
	case err != nil || !info.Mode().IsRegular() || info.Mode()&0o111 == 0:
		return fmt.Sprintf("%q of \"run=\" is no program", path)
	case os.Geteuid() != 0:
		return ""
	case real != path: // a symlink could be retargeted later
		return fmt.Sprintf("%q of \"run=\" is not run as root, since it leads over a symbolic link: name %q", path, real)
	}
	for at := path; ; at = filepath.Dir(at) {
		info, err := os.Stat(at)
		if err != nil {
			return fmt.Sprintf("the program of \"run=\" cannot be judged: %v", err)
		}
		sticky := info.IsDir() && info.Mode()&os.ModeSticky != 0
		if of, ok := info.Sys().(*syscall.Stat_t); !ok || of.Uid != 0 || info.Mode()&0o022 != 0 && !sticky {
			return fmt.Sprintf("%q of \"run=\" is not run as root, since others than root may write %q", path, at)
		}
		if at == filepath.Dir(at) {
			return ""
		}
	}
}
