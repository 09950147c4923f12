package listen

import (
	"syscall"
	"time"
)

// headroom keeps a reserve of file descriptors. As they run low it first closes idle connections ahead of need, so that
// new clients do not wait. As a last resort it stops accepting, so that connected clients can still open upstream
// connections and files.
type headroom struct {
	shedIdle func() bool // closes idle connections; reports whether there were any
	reaper   *reaper

	allowed int // connections to accept before recounting descriptors
	lastFD  int // most recently accepted descriptor
}

const (
	// Idle connections are shed when at most 1/16 of the descriptors are free; accepting stops at 1/32.
	shedDivisor, reserveDivisor = 16, 32
	// shedPause is the time that shed connections get to close.
	shedPause = time.Millisecond
)

// allowance returns how many connections may be accepted now.
func (h *headroom) allowance() int {
	if h.allowed > 0 {
		return h.allowed
	}
	_ = h.reaper.reap() // free descriptors of closed connections; errors do not matter here
	all, free := countDescriptors(h.lastFD)
	h.lastFD = 0
	if free <= all/reserveDivisor {
		return 0
	}
	if free <= all/shedDivisor {
		h.shedIdle()
	}
	h.allowed = max(free/4, 1)
	return h.allowed
}

// recordAccept updates the allowance with the result of an accept call.
func (h *headroom) recordAccept(conns []*Conn, err error) {
	for _, c := range conns {
		h.allowed, h.lastFD = h.allowed-1, int(c.fd)
	}
	if err != nil {
		h.allowed = 0
	}
}

// countDescriptors returns the process's descriptor limit and how many are free. Linux reports the number in use since
// 6.2. On older kernels lastFD is a lower bound, since the kernel always assigns the lowest free number.
func countDescriptors(lastFD int) (all, free int) {
	var files syscall.Rlimit // a reload may have changed it
	var list syscall.Stat_t
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) // cannot fail
	_ = syscall.Stat("/proc/self/fd", &list)             // on error Size stays 0, as before Linux 6.2
	return int(files.Cur), int(files.Cur) - max(int(list.Size), lastFD)
}
