// Package turns lets work that comes in large pieces alternate with what the network brings.
//
// Go looks at the network only when nothing else can run. Under load it would do all such pieces that are ready before it notices a
// single reply. So the end of a turn is told through the kernel: it arrives as one of the network's events, behind those that have
// come meanwhile, and only then is the turn free for the next.
package turns

import (
	"os"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Turns are as many as there are processors. Its methods are safe for concurrent use.
type Turns struct {
	free  chan struct{}
	ended *os.File // an eventfd(2), which counts the turns that have ended
	raw   syscall.RawConn
}

// New returns turns, which Close ends.
func New() (*Turns, error) {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	t := &Turns{free: make(chan struct{}, runtime.GOMAXPROCS(0)), ended: os.NewFile(uintptr(fd), "turns")}
	t.raw, _ = t.ended.SyscallConn() // fails only without a file
	t.release(uint64(cap(t.free)))
	go func() {
		defer close(t.free)
		_ = t.raw.Read(func(fd uintptr) bool { // until Close
			t.release(count(syscall.SYS_READ, fd, 0))
			return false
		})
	}()
	return t, nil
}

// Close ends the turns; nobody waits for one any more.
func (t *Turns) Close() error { return t.ended.Close() }

// Take waits for a turn. End must follow.
func (t *Turns) Take() { <-t.free }

// Yield waits for a turn, for so long at most, and ends it at once. So no more goroutines go on between two looks at the network than
// there are processors.
func (t *Turns) Yield(within time.Duration) {
	select {
	case <-t.free: // without a timer
	default:
		select {
		case <-t.free:
		case <-time.After(within):
			return
		}
	}
	t.End()
}

// End ends a turn.
func (t *Turns) End() {
	_ = t.raw.Control(func(fd uintptr) { count(syscall.SYS_WRITE, fd, 1) }) // fails only after Close
}

func (t *Turns) release(n uint64) {
	for range n {
		t.free <- struct{}{}
	}
}

// count adds n to the counter (write), or takes what that holds (read). Neither blocks, so that the scheduler need not hear of it.
func count(call, fd uintptr, n uint64) uint64 {
	_, _, _ = syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(&n)), unsafe.Sizeof(n)) // a read of nothing leaves n as it is
	return n
}
