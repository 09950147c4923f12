package main

import (
	"os"
	"syscall"
	"time"
	"unsafe"
)

// preciseTimer sleeps on a timerfd. time.Sleep can be a millisecond late, which is a whole service time in some cases.
type preciseTimer struct {
	fd   uintptr
	file *os.File
}

func newPreciseTimer() (*preciseTimer, error) {
	const clockMonotonic = 1
	fd, err := rawSyscall(syscall.SYS_TIMERFD_CREATE, clockMonotonic, syscall.O_NONBLOCK|syscall.O_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	return &preciseTimer{fd: fd, file: os.NewFile(fd, "timerfd")}, nil
}

func (t *preciseTimer) sleepUntil(due time.Time) error {
	d := time.Until(due)
	if d <= 0 {
		return nil
	}
	spec := struct{ interval, value syscall.Timespec }{value: syscall.NsecToTimespec(d.Nanoseconds())}
	if _, err := rawSyscall(syscall.SYS_TIMERFD_SETTIME, t.fd, 0, uintptr(unsafe.Pointer(&spec))); err != nil {
		return os.NewSyscallError("timerfd_settime", err)
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}

func (t *preciseTimer) close() { t.file.Close() }
