package listen

import (
	"syscall"
	"time"
)

// headroom keeps descriptors free while they run out. At first idle connections end ahead of need, so that no new client waits for
// it; at last nobody is accepted, so that those who are connected still get their servers and files.
type headroom struct {
	relieve func() bool // ends connections that can be done without; false: there are none
	reaper  *reaper

	allowed int // connections that may come before descriptors are counted again
	newest  int // the descriptor that was accepted last
}

const (
	// Idle connections end when no more than a 16th of the descriptors is free, and accepting does at a 32nd.
	relievePart, lastPart = 16, 32
	// relievePause is how long connections have to end.
	relievePause = time.Millisecond
)

// allowance is how many connections may be accepted now.
func (h *headroom) allowance() int {
	if h.allowed > 0 {
		return h.allowed
	}
	_ = h.reaper.reap() // what is closed and counts still; its errors tell nothing more
	all, free := descriptors(h.newest)
	h.newest = 0
	if free <= all/lastPart {
		return 0
	}
	if free <= all/relievePart {
		h.relieve()
	}
	h.allowed = max(free/4, 1)
	return h.allowed
}

// took is told how accepting went.
func (h *headroom) took(conns []*Conn, err error) {
	for _, c := range conns {
		h.allowed, h.newest = h.allowed-1, int(c.fd)
	}
	if err != nil {
		h.allowed = 0
	}
}

// descriptors returns how many this process may have, and how many of these are free. Linux tells so since 6.2; before, it is only
// known that all below a new one are taken, since the kernel gives the lowest number that is free.
func descriptors(newest int) (all, free int) {
	var files syscall.Rlimit // which a reload may have changed
	var list syscall.Stat_t
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) // cannot fail
	_ = syscall.Stat("/proc/self/fd", &list)             // else its size is 0, as before 6.2
	return int(files.Cur), int(files.Cur) - max(int(list.Size), newest)
}
