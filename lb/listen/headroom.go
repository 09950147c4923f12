package listen

import (
	"syscall"
	"time"
)

// fdHeadroom keeps a reserve of file descriptors. As they run low it first closes idle connections ahead of need, so that
// new clients do not wait. As a last resort it stops accepting, so that connected clients can still open upstream
// connections and files.
type fdHeadroom struct {
	shedIdle func() bool // closes idle connections; reports whether there were any
	reaper   *fdReaper

	acceptsUntilFDRecount int
	lastAcceptedFD        int // most recently accepted descriptor
}

const (
	// Idle connections are shed when at most 1/16 of the descriptors are free; accepting stops at 1/32.
	shedIdleAtOneInNFDsFree, stopAcceptAtOneInNFDsFree = 16, 32
	// acceptPauseAfterShed is how long the accept loop waits for shed idle connections to close.
	acceptPauseAfterShed = time.Millisecond
)

// maxConnsToAcceptNow returns how many connections may be accepted now.
func (h *fdHeadroom) maxConnsToAcceptNow() int {
	if h.acceptsUntilFDRecount > 0 {
		return h.acceptsUntilFDRecount
	}
	_ = h.reaper.reap() // free the descriptors that batched closes still hold; errors do not matter here
	all, free := countDescriptors(h.lastAcceptedFD)
	h.lastAcceptedFD = 0
	if free <= all/stopAcceptAtOneInNFDsFree {
		return 0
	}
	if free <= all/shedIdleAtOneInNFDsFree {
		h.shedIdle()
	}
	h.acceptsUntilFDRecount = max(free/4, 1)
	return h.acceptsUntilFDRecount
}

// recordAccept subtracts conns from the number of accepts allowed before free file descriptors are counted again. An
// accept error forces a recount.
func (h *fdHeadroom) recordAccept(conns []*Conn, err error) {
	for _, c := range conns {
		h.acceptsUntilFDRecount = h.acceptsUntilFDRecount - 1
		h.lastAcceptedFD = int(c.fd)
	}
	if err != nil {
		h.acceptsUntilFDRecount = 0
	}
}

// countDescriptors returns the process's descriptor limit and how many are free. Linux 6.2 and later report the number
// in use. On older kernels lastFD, the most recently accepted descriptor, is a lower bound for it, since the kernel
// always assigns the lowest free number.
func countDescriptors(lastFD int) (all, free int) {
	all = OpenFileLimit()
	var list syscall.Stat_t
	_ = syscall.Stat("/proc/self/fd", &list) // the size of /proc/self/fd is the number of open descriptors; it is 0 on error and before Linux 6.2
	return all, all - max(int(list.Size), lastFD)
}

// OpenFileLimit returns the process's descriptor limit, which a reload may change.
func OpenFileLimit() int {
	var files syscall.Rlimit
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) // cannot fail with these arguments
	return int(files.Cur)
}

// LowOnDescriptors reports whether so few descriptors are free that connections should be shed.
func LowOnDescriptors() bool {
	lowestFree, err := syscall.Open("/", syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return err == syscall.EMFILE
	}
	_ = syscall.Close(lowestFree) // nothing was written
	all, free := countDescriptors(lowestFree)
	return free <= all/shedIdleAtOneInNFDsFree
}
