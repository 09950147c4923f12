// Package epoll waits on many file descriptors from one goroutine. It creates a separate epoll instance, which the Go
// poller watches like any other descriptor. Use it for descriptors that are not registered with the Go poller, or for
// events that the Go poller does not report.
package epoll

import (
	"errors"
	"os"
	"syscall"
	"time"
	"unsafe"

	"github.com/weir-lb/weir/internal/host"
)

// The epoll(7) events and flags that weir uses.
const (
	Readable      = syscall.EPOLLIN      // data or EOF is available
	Writable      = syscall.EPOLLOUT     // the send buffer has space
	Urgent        = syscall.EPOLLPRI     // TCP urgent data is available
	PeerClosed    = syscall.EPOLLRDHUP   // the peer closed its side or the whole connection
	OneShot       = syscall.EPOLLONESHOT // report only the first event
	EdgeTriggered = 1 << 31              // EPOLLET: report changes, not levels
)

// BatchSize is the maximum number of events that Wait passes on at a time.
const BatchSize = 64

// Instance is an epoll instance. Add and Remove may be called from any
// goroutine, but not after Close.
type Instance struct {
	file    host.Descriptor // registered with the Go poller
	rawConn syscall.RawConn
	fd      int

	eventBuf [BatchSize]Event // used only by the goroutine that calls Wait
}

// Open creates an instance. It holds one descriptor until Close.
func Open(h host.Host) (*Instance, error) {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	if err := syscall.SetNonblock(fd, true); err != nil { // package os registers only non-blocking descriptors with the Go poller
		return nil, errors.Join(err, syscall.Close(fd))
	}
	i := &Instance{file: h.Poll(fd, "epoll"), fd: fd}
	i.rawConn, err = i.file.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, i.file.Close())
	}
	return i, nil
}

// Add starts watching fd. Closing fd also removes it.
func (i *Instance) Add(fd int, events uint32) error {
	event := syscall.EpollEvent{Events: events, Fd: int32(fd)}
	return os.NewSyscallError("epoll_ctl", syscall.EpollCtl(i.fd, syscall.EPOLL_CTL_ADD, fd, &event))
}

// Modify sets the events of a watched descriptor and rearms it: conditions that already hold are reported again, even
// with EdgeTriggered.
func (i *Instance) Modify(fd int, events uint32) error {
	event := syscall.EpollEvent{Events: events, Fd: int32(fd)}
	return os.NewSyscallError("epoll_ctl", syscall.EpollCtl(i.fd, syscall.EPOLL_CTL_MOD, fd, &event))
}

// Remove stops watching fd. Events that Wait has already fetched may still be delivered.
func (i *Instance) Remove(fd int) error {
	return os.NewSyscallError("epoll_ctl", syscall.EpollCtl(i.fd, syscall.EPOLL_CTL_DEL, fd, nil))
}

// Event reports the Events that occurred on descriptor Fd.
type Event = syscall.EpollEvent

// Wait passes batches of events to handle until Close is called or the deadline expires (os.ErrDeadlineExceeded). Only
// one goroutine may wait at a time. The list is valid only until handle returns.
func (i *Instance) Wait(handle func(list []Event)) error {
	var pollErr error
	err := i.rawConn.Read(func(uintptr) bool {
		for {
			n, err := i.poll(handle)
			pollErr = err
			if err != nil {
				return true
			}
			if n < len(i.eventBuf) { // all pending events were read, so wait until the epoll descriptor is readable again
				return false
			}
		}
	})
	return errors.Join(err, pollErr)
}

// Poll passes pending events to handle without blocking. It must be called from Wait's callback, and invalidates that
// callback's list.
func (i *Instance) Poll(handle func(list []Event)) error {
	_, err := i.poll(handle)
	return err
}

// poll passes the pending events to handle. It never blocks, so its system call bypasses the Go scheduler.
func (i *Instance) poll(handle func(list []Event)) (int, error) {
	for {
		n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(i.fd), uintptr(unsafe.Pointer(&i.eventBuf)), uintptr(len(i.eventBuf)), 0, 0, 0)
		switch errno {
		case 0:
			if n > 0 {
				handle(i.eventBuf[:n])
			}
			return int(n), nil
		case syscall.EINTR:
		default:
			return 0, os.NewSyscallError("epoll_wait", errno)
		}
	}
}

// SetDeadline sets the deadline for the current or next Wait. The zero time means no deadline. It may be called from
// any goroutine.
func (i *Instance) SetDeadline(t time.Time) error { return i.file.SetReadDeadline(t) }

// Close closes the instance and unblocks Wait.
func (i *Instance) Close() error { return i.file.Close() }
