package vip

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/hook"
)

// hookTimeout is the time after which a virtual IP's "run=" program is killed.
const hookTimeout = 30 * time.Second

// exec runs a "run=" program and returns the end of its output. It kills the program and its children when ctx is done.
func (h *hookRunner) exec(ctx context.Context, call hookCall) (output string, err error) {
	if reason := h.unusableReason(call.vip); reason != "" {
		return "", errors.New(reason)
	}
	return h.host.RunHook(ctx, hook.Command{
		Path:    call.vip.Run,
		Args:    []string{call.event, call.vip.Addr().String(), call.iface},
		Env:     []string{hook.DefaultPath},
		Timeout: hookTimeout,
		// A late call would take the address from the next holder. Other hooks may finish, such as "release" after a shutdown.
		KillOnExit: call.vip.Cloud,
	})
}

// unusableReason returns why the "run=" program of v would not run although it must, or "".
func (h *hookRunner) unusableReason(v *config.VirtualIP) string {
	if v.Cloud && v.Run == "" { // as after "weir cluster join", because a token must not make root run a program
		return `"mode=cloud" requires "run=" with the program that moves the address`
	}
	if h.host.IsSimulated() { // its programs are not files
		return ""
	}
	return unsafeHookReason(v.Run)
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
