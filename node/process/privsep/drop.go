package privsep

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/process/runas"
)

// DropPrivileges permanently switches the process to the worker user and group. It drops all capabilities, except
// CAP_NET_RAW if a.keepCapNetRaw.
func (a *WorkerAccount) DropPrivileges() error {
	var keep uint32
	if a.keepCapNetRaw {
		keep = 1 << unix.CAP_NET_RAW
	}
	if err := a.switchUser(keep); err != nil || parentDeathSignal == 0 {
		return err
	}
	runtime.LockOSThread() // the signal belongs to a thread, which must not exit
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(parentDeathSignal), 0, 0, 0))
}

// parentDeathSignal is the signal that a supervisor has requested for the case of its own exit, or 0. A change of user clears it.
// Only the main thread has it, which is the one that initializes packages.
var parentDeathSignal = func() (signal int32) {
	_, _, _ = syscall.RawSyscall(unix.SYS_PRCTL, unix.PR_GET_PDEATHSIG, uintptr(unsafe.Pointer(&signal)), 0) // it stays 0 on error
	return signal
}()

// checkCanSwitch returns an error if this process, which is root, cannot give its files to the worker user and become that user.
func (a *WorkerAccount) checkCanSwitch() error {
	for _, capability := range []struct {
		number int
		name   string
	}{{unix.CAP_SETUID, "CAP_SETUID"}, {unix.CAP_SETGID, "CAP_SETGID"}, {unix.CAP_CHOWN, "CAP_CHOWN"}} {
		if !hasCapabilities(1 << capability.number) {
			return errors.New("it lacks " + capability.name)
		}
	}
	return a.asRealUser(func() error { return nil }) // a user namespace need not have the IDs
}

func (a *WorkerAccount) asRealUser(f func() error) error {
	return runas.RealUser(a.uid, a.gid, a.groups, f)
}

// DropToReadOnly makes a process that runs as root the user nobody, with the right to read every file. It does nothing if the
// process lacks the capabilities for that, or if its parent, which has the same ones, could no longer kill it.
func DropToReadOnly() error {
	const nobody = 65534
	const needed = 1<<unix.CAP_DAC_READ_SEARCH | 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID | 1<<unix.CAP_KILL
	if os.Geteuid() != 0 || !hasCapabilities(needed) || keepCapabilities(0) != nil {
		return nil
	}
	err := (&WorkerAccount{uid: nobody, gid: nobody}).switchUser(1 << unix.CAP_DAC_READ_SEARCH)
	if os.Geteuid() == 0 { // a user namespace need not have that user
		return nil
	}
	return err
}

// switchUser permanently switches the process to a's user and group, and keeps only the capabilities in a bit mask.
func (a *WorkerAccount) switchUser(keep uint32) error {
	if keep != 0 {
		if err := keepCapabilities(1); err != nil {
			return err
		}
	}
	if err := syscall.Setgroups(a.groups); err != nil {
		return fmt.Errorf("setgroups(%v) failed (%s)", a.groups, errno.Text(err))
	}
	if err := syscall.Setgid(a.gid); err != nil {
		return fmt.Errorf("setgid(%d) failed (%s)", a.gid, errno.Text(err))
	}
	if err := syscall.Setuid(a.uid); err != nil {
		return fmt.Errorf("setuid(%d) failed (%s)", a.uid, errno.Text(err))
	}
	if keep == 0 {
		return nil
	}
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	only := [2]unix.CapUserData{{Effective: keep, Permitted: keep}}
	if _, _, code := syscall.AllThreadsSyscall(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&only)), 0); code != 0 {
		return fmt.Errorf("capset() failed (%s)", errno.Text(code))
	}
	return keepCapabilities(0)
}

// keepCapabilities sets whether all threads keep their permitted capabilities across setuid().
func keepCapabilities(on uintptr) error {
	switch _, _, code := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_KEEPCAPS, on, 0); code {
	case 0:
		return nil
	case syscall.ENOTSUP:
		return errors.New(`a binary built with cgo cannot keep CAP_NET_RAW for "user"; build it with CGO_ENABLED=0`)
	default:
		return fmt.Errorf("prctl(PR_SET_KEEPCAPS) failed (%s)", errno.Text(code))
	}
}

// canKeepCapNetRaw returns an error if this process cannot keep CAP_NET_RAW when it changes its user.
func canKeepCapNetRaw() error {
	if !HasCapNetRaw() {
		return errors.New("weir was started without CAP_NET_RAW")
	}
	return keepCapabilities(0)
}

// HasCapNetRaw reports whether this process has CAP_NET_RAW.
func HasCapNetRaw() bool { return hasCapabilities(1 << unix.CAP_NET_RAW) }

func hasCapabilities(mask uint32) bool {
	var data [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &data[0])
	return err == nil && data[0].Effective&mask == mask
}

// Kill sends a signal to a process. If root lacks CAP_KILL, it sends the signal as the user that the target runs as.
func Kill(pid int, sig syscall.Signal) error {
	err := syscall.Kill(pid, sig)
	if err != syscall.EPERM || os.Geteuid() != 0 {
		return err
	}
	uid, statusErr := processUID(pid)
	if statusErr != nil {
		return err
	}
	return runas.User(uid, os.Getegid(), func() error { return syscall.Kill(pid, sig) })
}

// runsAsRoot reports whether a process is known to run as root.
func runsAsRoot(pid int) bool {
	uid, err := processUID(pid)
	return err == nil && uid == 0
}

// processUID returns the real user ID of a process.
func processUID(pid int) (uid int, err error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, ids, _ := strings.Cut(string(status), "\nUid:")
	_, err = fmt.Sscan(ids, &uid)
	return uid, err
}

// OpenLogFile opens a log file for appending. If root lacks CAP_DAC_OVERRIDE and the file belongs to the worker user,
// it is opened as that user.
func OpenLogFile(path string) (f *os.File, err error) {
	err = runas.RetryAsOwner(path, func() error {
		f, err = errorlog.OpenAppend(path)
		return err
	})
	return f, err
}
