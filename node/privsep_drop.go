package node

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/control"
)

// dropPrivileges permanently switches the process to a. It drops all capabilities, except CAP_NET_RAW if a.netRaw.
func (a *account) dropPrivileges() error {
	if a.netRaw {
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
	if !a.netRaw {
		return nil
	}
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	only := [2]unix.CapUserData{{Effective: 1 << unix.CAP_NET_RAW, Permitted: 1 << unix.CAP_NET_RAW}}
	if _, _, no := syscall.AllThreadsSyscall(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&only)), 0); no != 0 {
		return fmt.Errorf("capset() failed (%s)", errno.Text(no))
	}
	return keepCapabilities(0)
}

// keepCapabilities sets whether all threads keep their permitted capabilities across setuid().
func keepCapabilities(on uintptr) error {
	switch _, _, no := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_KEEPCAPS, on, 0); no {
	case 0:
		return nil
	case syscall.ENOTSUP:
		return errors.New(`a binary built with cgo cannot keep CAP_NET_RAW for "user"; build it with CGO_ENABLED=0`)
	default:
		return fmt.Errorf("prctl(PR_SET_KEEPCAPS) failed (%s)", errno.Text(no))
	}
}

// canKeepNetRaw returns an error if this process cannot keep CAP_NET_RAW when it changes its user.
func canKeepNetRaw() error {
	if !hasNetRaw() {
		return errors.New("weir was started without CAP_NET_RAW")
	}
	return keepCapabilities(0)
}

func hasNetRaw() bool {
	var data [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &data[0])
	return err == nil && data[0].Effective&(1<<unix.CAP_NET_RAW) != 0
}

// kill sends a signal. Root without CAP_KILL sends it as the user of the process.
func kill(pid int, sig syscall.Signal) error {
	err := syscall.Kill(pid, sig)
	if err != syscall.EPERM || os.Geteuid() != 0 {
		return err
	}
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // without it, the first error stands
	_, ids, _ := strings.Cut(string(status), "\nUid:")
	var uid int
	if _, unknown := fmt.Sscan(ids, &uid); unknown != nil {
		return err
	}
	return control.AsUser(uid, os.Getegid(), func() error { return syscall.Kill(pid, sig) })
}

// openLogFile opens a log file for appending. Root without CAP_DAC_OVERRIDE opens one of the worker user as that user.
func openLogFile(path string) (f *os.File, err error) {
	err = control.RetryAsOwner(path, func() error {
		f, err = errorlog.OpenAppend(path)
		return err
	})
	return f, err
}
