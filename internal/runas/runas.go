// Package runas lets root act as another user. A hardened container gives root CAP_SETUID but neither CAP_DAC_OVERRIDE nor
// CAP_KILL, so root can reach the files and the process of the worker user only by acting as that user.
package runas

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// User calls f on a thread that accesses files and sends signals as the given user. The effective UID stays root, so
// the other end of a unix socket still sees root. If the process may not change users, f runs as the current user.
func User(uid, gid int, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	switchTo := func(real, uid, gid int) {
		const unchangedID = ^uintptr(0)
		// Raw syscall, because syscall.Setresuid would change all threads.
		_, _, _ = syscall.RawSyscall(syscall.SYS_SETRESUID, uintptr(real), unchangedID, unchangedID)
		_ = syscall.Setfsgid(gid)
		_ = syscall.Setfsuid(uid)
	}
	defer switchTo(os.Getuid(), os.Geteuid(), os.Getegid())
	switchTo(uid, uid, gid)
	return f()
}

// RetryAsOwner calls f, which accesses path. If root is denied permission, it calls f again as the owner of path, or of
// the parent directory that blocks access to it.
func RetryAsOwner(path string, f func() error) error {
	err := f()
	if !errors.Is(err, fs.ErrPermission) || os.Geteuid() != 0 {
		return err
	}
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		var info syscall.Stat_t
		if syscall.Lstat(path, &info) == nil {
			return User(int(info.Uid), int(info.Gid), f)
		}
	}
	return err
}
