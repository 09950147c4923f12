// Package yield interleaves CPU-heavy work with network I/O.
//
// The Go scheduler rarely polls the network while goroutines are runnable, so under load it would run all ready
// CPU-heavy tasks before noticing a single response. Each task therefore takes a slot, and releases it through an
// eventfd. The release arrives as a network poller event, after those already pending, and only then is the slot free
// for the next task.
//
// In a cluster, a Pacer also bounds all client work between two polls, so that heartbeats do not wait behind it (pacer.go).
package yield

import (
	"os"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/host"
)

// CPUSlots is a semaphore with GOMAXPROCS slots. It is safe for concurrent use.
type CPUSlots struct {
	freeSlots   chan struct{}
	eventFD     host.Descriptor // an eventfd(2) that counts released slots
	eventFDConn syscall.RawConn
}

// New returns a CPUSlots with all slots free. The caller must close it.
func New(h host.Host) (*CPUSlots, error) { return newSlots(h, runtime.GOMAXPROCS(0)) }

func newSlots(h host.Host, n int) (*CPUSlots, error) {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	s := &CPUSlots{freeSlots: make(chan struct{}, n), eventFD: h.Poll(fd, "yield")}
	s.eventFDConn, _ = s.eventFD.SyscallConn() // fails only for a nil file
	s.addFreeSlots(uint64(cap(s.freeSlots)))
	go func() {
		defer close(s.freeSlots)
		_ = s.eventFDConn.Read(func(fd uintptr) bool { // Read returns when Close is called
			s.addFreeSlots(eventFDCall(syscall.SYS_READ, fd, 0))
			return false
		})
	}()
	return s, nil
}

// Close unblocks all waiters. Later calls to Acquire and Yield return immediately.
func (s *CPUSlots) Close() error { return s.eventFD.Close() }

// Acquire waits for a free slot. The caller must call Release.
func (s *CPUSlots) Acquire() { <-s.freeSlots }

// AcquireWithin is like Acquire, but gives up after timeout. It reports whether it has taken a slot.
func (s *CPUSlots) AcquireWithin(timeout time.Duration) bool {
	select {
	case <-s.freeSlots: // fast path without a timer
		return true
	default:
	}
	select {
	case <-s.freeSlots:
		return true
	case <-time.After(timeout):
		return false
	}
}

// Yield waits up to timeout for a slot and releases it immediately. This limits the goroutines that proceed between two
// network polls to GOMAXPROCS.
func (s *CPUSlots) Yield(timeout time.Duration) {
	if s.AcquireWithin(timeout) {
		s.Release()
	}
}

// Release frees a slot taken by Acquire. The slot becomes available only when the Go runtime next polls the network, so
// pending I/O is handled first.
func (s *CPUSlots) Release() {
	_ = s.eventFDConn.Control(func(fd uintptr) { eventFDCall(syscall.SYS_WRITE, fd, 1) }) // fails only after Close
}

func (s *CPUSlots) addFreeSlots(n uint64) {
	for range n {
		s.freeSlots <- struct{}{}
	}
}

// eventFDCall adds n to the eventfd counter (write), or returns and resets the counter (read). Neither blocks, so a raw
// system call that bypasses the scheduler is safe.
func eventFDCall(call, fd uintptr, n uint64) uint64 {
	_, _, _ = syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(&n)), unsafe.Sizeof(n)) // if the counter is zero, the read fails and n is unchanged
	return n
}
