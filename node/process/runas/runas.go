// Package runas lets root act as another user. A hardened container gives root CAP_SETUID but neither CAP_DAC_OVERRIDE nor
// CAP_KILL, so root can reach the files and the process of the worker user only by acting as that user.
package runas

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/errno"
)

// User calls f on a thread that accesses files and sends signals as the given user. The effective UID stays root, so
// the other end of a unix socket still sees root. If the process may not change users, f runs as the current user.
func User(uid, gid int, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	switchTo := func(real, uid, gid int) {
		_ = setRealID(syscall.SYS_SETRESUID, real)
		_ = syscall.Setfsgid(gid)
		_ = syscall.Setfsuid(uid)
	}
	defer switchTo(os.Getuid(), os.Geteuid(), os.Getegid())
	switchTo(uid, uid, gid)
	return f()
}

// RealUser calls f on a thread with the given real user and groups, for which access(2) answers. The effective IDs stay as they are. Unlike
// User, it returns an error if the process may not change to them.
func RealUser(uid, gid int, groups []int, f func() error) error {
	ownGroups, err := syscall.Getgroups()
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	ownUID := os.Getuid()
	ownGID := os.Getgid()
	if err := setRealID(syscall.SYS_SETRESUID, uid); err != nil {
		return fmt.Errorf("setresuid(%d) failed (%s)", uid, errno.Text(err))
	}
	defer setRealID(syscall.SYS_SETRESUID, ownUID) //nolint:errcheck // the thread keeps the right to change its IDs
	if err := setRealID(syscall.SYS_SETRESGID, gid); err != nil {
		return fmt.Errorf("setresgid(%d) failed (%s)", gid, errno.Text(err))
	}
	defer setRealID(syscall.SYS_SETRESGID, ownGID) //nolint:errcheck // as above
	// Unlike syscall.Setgroups, this changes only the calling thread.
	if err := unix.Setgroups(groups); err != nil {
		return fmt.Errorf("setgroups(%v) failed (%s)", groups, errno.Text(err))
	}
	defer unix.Setgroups(ownGroups) //nolint:errcheck // as above
	return f()
}

// setRealID calls setresuid or setresgid for the real ID of this thread. The functions of package syscall would change all threads.
func setRealID(call uintptr, id int) error {
	const unchangedID = ^uintptr(0)
	if _, _, code := syscall.RawSyscall(call, uintptr(id), unchangedID, unchangedID); code != 0 {
		return code
	}
	return nil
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
