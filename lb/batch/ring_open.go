package batch

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"unsafe"
)

// ringParams is struct io_uring_params, in which the kernel tells at which offsets it has put the parts of a ring.
type ringParams struct {
	sqEntries, cqEntries, flags, _, _, features, _ uint32
	_                                              [3]uint32
	sq                                             struct{ head, tail, mask, entries, flags, dropped, array, _, _, _ uint32 }
	cq                                             struct{ head, tail, mask, entries, overflow, cqes, flags, _, _, _ uint32 }
}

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
		_, err = r.enter(0) // a filter may allow the one call and not the other
	}
	if err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

// mapIn maps the queues into the memory of the process.
func (r *ring) mapIn(p *ringParams) error {
	if p.features&featureSingleMmap == 0 || p.sqEntries != ringSize || p.cqEntries != 2*ringSize {
		return syscall.ENOSYS
	}
	const access, shared = syscall.PROT_READ | syscall.PROT_WRITE, syscall.MAP_SHARED | syscall.MAP_POPULATE
	size := max(int(p.sq.array)+4*ringSize, int(p.cq.cqes)+int(unsafe.Sizeof(*r.cq)))
	queues, err := syscall.Mmap(int(r.fd), 0, size, access, shared)
	if err != nil {
		return err
	}
	r.mapped = append(r.mapped, queues)
	submissions, err := syscall.Mmap(int(r.fd), offsetSQEs, int(unsafe.Sizeof(*r.sq)), access, shared)
	if err != nil {
		return err
	}
	r.mapped = append(r.mapped, submissions)
	word := func(at uint32) *uint32 { return (*uint32)(unsafe.Pointer(&queues[at])) }
	r.sqTail, r.cqHead, r.cqTail = word(p.sq.tail), word(p.cq.head), word(p.cq.tail)
	r.sq = (*[ringSize]submission)(unsafe.Pointer(&submissions[0]))
	r.cq = (*[2 * ringSize]completion)(unsafe.Pointer(&queues[p.cq.cqes]))
	for i := range uint32(ringSize) { // the kernel finds submissions by a table, which leaves their order as it is
		*word(p.sq.array + 4*i) = i
	}
	return nil
}

func (r *ring) close() error {
	err := syscall.Close(int(r.fd))
	for _, m := range r.mapped {
		err = errors.Join(err, syscall.Munmap(m))
	}
	return err
}
