package batch

import (
	"slices"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// ring is an io_uring(7): two queues in memory that the process shares with the kernel. The process puts submissions into one (sq)
// and makes a system call; the kernel puts a completion for each into the other (cq). These sends do not wait, so that all are
// complete when the call returns. One goroutine at a time may use a ring.
type ring struct {
	fd             uintptr
	sq             *[ringSize]submission
	sqTail         *uint32 // how many were put in so far
	cq             *[2 * ringSize]completion
	cqHead, cqTail *uint32  // how many were taken out, and put in
	mapped         [][]byte // what the pointers lead to
}

// ringSize is how many writes leave by one call, which holds its processor meanwhile. It is a power of two.
const ringSize = 32

// send makes writes and sets their results. Those that the kernel does not take, for want of memory, keep their ErrAlone.
func (r *ring) send(writes []*write) {
	for part := range slices.Chunk(writes, ringSize) {
		for range r.submit(part) {
			c := r.complete()
			part[c.index].n, part[c.index].err = c.outcome()
		}
	}
}

// submit gives at most ringSize writes to the kernel, and returns how many it has taken.
func (r *ring) submit(writes []*write) int {
	first := *r.sqTail
	for i, w := range writes {
		r.sq[(first+uint32(i))%ringSize] = submission{
			op: opSend, fd: int32(w.fd), addr: uint64(uintptr(unsafe.Pointer(&w.p[0]))), length: uint32(len(w.p)),
			sendFlags: syscall.MSG_NOSIGNAL | syscall.MSG_DONTWAIT, index: uint64(i),
		}
	}
	atomic.StoreUint32(r.sqTail, first+uint32(len(writes)))
	taken, _ := r.enter(len(writes))
	atomic.StoreUint32(r.sqTail, first+uint32(taken)) // takes the others back: the kernel looks only while it is called
	return taken
}

// complete takes the next completion out of the queue.
func (r *ring) complete() completion {
	head := *r.cqHead
	for head == atomic.LoadUint32(r.cqTail) {
		_, _ = r.enter(0) // the kernel has put that off
	}
	c := r.cq[head%(2*ringSize)]
	atomic.StoreUint32(r.cqHead, head+1)
	return c
}

// enter is the system call: the kernel takes n submissions, and puts in the completions that it has.
func (r *ring) enter(n int) (taken int, err error) {
	got, _, errno := syscall.RawSyscall6(sysRingEnter, r.fd, uintptr(n), 0, enterGetEvents, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(got), nil
}

// submission is struct io_uring_sqe of the kernel.
type submission struct {
	op        uint8
	_         [3]uint8
	fd        int32
	_         uint64
	addr      uint64
	length    uint32
	sendFlags uint32
	index     uint64 // user_data, which comes back with the completion
	_         [3]uint64
}

// completion is struct io_uring_cqe.
type completion struct {
	index  uint64
	result int32 // a length, or an errno below 0
	_      uint32
}

// outcome is what send(2) would have returned.
func (c completion) outcome() (int, error) {
	switch errno := syscall.Errno(-c.result); {
	case c.result >= 0:
		return int(c.result), nil
	case errno == syscall.EINTR:
		return 0, ErrAlone
	default:
		return 0, errno
	}
}

// The system calls, which have these numbers on all architectures of Linux but alpha, and what they are told.
const (
	sysRingSetup, sysRingEnter = 425, 426

	featureSingleMmap = 1 << 0     // IORING_FEAT_SINGLE_MMAP
	offsetSQEs        = 0x10000000 // IORING_OFF_SQES
	enterGetEvents    = 1          // IORING_ENTER_GETEVENTS
	opSend            = 26         // IORING_OP_SEND
)
