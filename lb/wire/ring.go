package wire

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// ring is an io_uring: it takes many writes by one system call. One goroutine at a time may use it.
type ring struct {
	fd             uintptr
	sqTail         *uint32
	sqMask         uint32
	sqes           *[ringSize]submission
	cqHead, cqTail *uint32
	cqMask         uint32
	cqes           *[2 * ringSize]completion
	mapped         [2][]byte // what the pointers lead to
}

// ringSize is how many writes leave by one call, which holds its processor meanwhile.
const ringSize = 32

// submission is struct io_uring_sqe of the kernel.
type submission struct {
	op          uint8
	_           [3]uint8
	fd          int32
	_           uint64
	addr        uint64
	length      uint32
	messageWith uint32
	userData    uint64
	_           [3]uint64
}

// completion is struct io_uring_cqe.
type completion struct {
	userData uint64
	result   int32
	_        uint32
}

// ringParams is struct io_uring_params.
type ringParams struct {
	sqEntries, cqEntries, flags, _, _, features, _ uint32
	_                                              [3]uint32
	sq                                             struct{ head, tail, mask, entries, flags, dropped, array, _, _, _ uint32 }
	cq                                             struct{ head, tail, mask, entries, overflow, cqes, flags, _, _, _ uint32 }
}

// The system calls, which have these numbers on all architectures of Linux but alpha, and what they are told.
const (
	sysRingSetup, sysRingEnter = 425, 426

	ringOneMapping = 1 << 0 // IORING_FEAT_SINGLE_MMAP
	ringSQEs       = 0x10000000
	ringGetEvents  = 1
	opSend         = 26
)

// openRing fails where the kernel is older than 5.7, or does not let the process have a ring. An older one is not asked: filters
// of system calls end a process that makes one they have never heard of.
func openRing() (*ring, error) {
	var major, minor int
	release, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if _, err2 := fmt.Sscanf(string(release), "%d.%d", &major, &minor); err != nil || err2 != nil || major*100+minor < 507 {
		return nil, syscall.ENOSYS
	}
	var p ringParams
	fd, _, errno := syscall.Syscall(sysRingSetup, ringSize, uintptr(unsafe.Pointer(&p)), 0)
	if errno != 0 {
		return nil, errno
	}
	r := &ring{fd: fd}
	if err = r.mapIn(&p); err == nil {
		_, _, errno = syscall.Syscall6(sysRingEnter, fd, 0, 0, ringGetEvents, 0, 0)
		if errno == 0 {
			return r, nil
		}
		err = errno
	}
	return nil, errors.Join(err, r.close())
}

func (r *ring) close() error {
	err := syscall.Close(int(r.fd))
	for _, m := range r.mapped {
		if m != nil {
			err = errors.Join(err, syscall.Munmap(m))
		}
	}
	return err
}

// mapIn makes the queues of the ring the process's own.
func (r *ring) mapIn(p *ringParams) error {
	if p.features&ringOneMapping == 0 {
		return syscall.ENOSYS
	}
	const access, shared = syscall.PROT_READ | syscall.PROT_WRITE, syscall.MAP_SHARED | syscall.MAP_POPULATE
	size := max(int(p.sq.array+4*p.sqEntries), int(p.cq.cqes)+int(unsafe.Sizeof(completion{}))*int(p.cqEntries))
	queues, err := syscall.Mmap(int(r.fd), 0, size, access, shared)
	if err != nil {
		return err
	}
	r.mapped[0] = queues
	entries, err := syscall.Mmap(int(r.fd), ringSQEs, int(unsafe.Sizeof(*r.sqes)), access, shared)
	if err != nil {
		return err
	}
	r.mapped[1] = entries
	word := func(at uint32) *uint32 { return (*uint32)(unsafe.Pointer(&queues[at])) }
	r.sqTail, r.sqMask = word(p.sq.tail), *word(p.sq.mask)
	r.cqHead, r.cqTail, r.cqMask = word(p.cq.head), word(p.cq.tail), *word(p.cq.mask)
	r.cqes = (*[2 * ringSize]completion)(unsafe.Pointer(&queues[p.cq.cqes]))
	r.sqes = (*[ringSize]submission)(unsafe.Pointer(&entries[0]))
	for i := range p.sqEntries {
		*word(p.sq.array + 4*i) = i
	}
	return nil
}

// write makes at most ringSize writes, each as WriteNow would, and returns how many the kernel let it make.
func (r *ring) write(list []*batchedWrite) (made int) {
	first := *r.sqTail
	for i, w := range list {
		r.sqes[(first+uint32(i))&r.sqMask] = submission{
			op: opSend, fd: int32(w.fd), addr: uint64(uintptr(unsafe.Pointer(&w.p[0]))), length: uint32(len(w.p)),
			messageWith: syscall.MSG_NOSIGNAL | syscall.MSG_DONTWAIT, userData: uint64(i),
		}
	}
	atomic.StoreUint32(r.sqTail, first+uint32(len(list)))
	for taken := 0; made < len(list); {
		n, _, errno := syscall.RawSyscall6(sysRingEnter, r.fd, uintptr(len(list)-taken), 0, ringGetEvents, 0, 0)
		if errno == 0 {
			taken += int(n)
		}
		made += r.collect(list)
		if errno != 0 && errno != syscall.EINTR && made == taken {
			atomic.StoreUint32(r.sqTail, first+uint32(taken)) // the kernel looks at it when it is called only
			break
		}
	}
	return made
}

// collect notes how writes went.
func (r *ring) collect(list []*batchedWrite) (n int) {
	head := *r.cqHead
	for ; head != atomic.LoadUint32(r.cqTail); head++ {
		c := &r.cqes[head&r.cqMask]
		w := list[c.userData]
		if w.n, w.err = int(c.result), nil; c.result < 0 {
			w.n, w.err = 0, syscall.Errno(-c.result)
			if w.err == syscall.EINTR {
				w.err = syscall.EAGAIN
			}
		}
		n++
	}
	atomic.StoreUint32(r.cqHead, head)
	return n
}
