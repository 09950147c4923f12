package datagram

import (
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// gatherFrom is from how many datagrams a turn on others are worth waiting for.
	gatherFrom = 2
	// gatherEach is how long for each of them. The kernel adds some 50 µs, see PR_SET_TIMERSLACK.
	gatherEach = 3 * time.Microsecond
)

// gather waits a moment while many datagrams come, so that the next turn has more of them: each turn has its cost, and so has each
// waking of those who get them. A datagram with its answer costs a fifth less by it (udp of the bench), and may take 50 to 150 µs
// longer. What a full turn has left behind is not kept waiting, nor are newcomers.
func (l *Listener) gather() {
	if l.taken < gatherFrom || l.taken >= batchSize || l.newcomers.any() {
		return
	}
	runtime.Gosched()
	moment := unix.NsecToTimespec(int64(l.taken) * int64(gatherEach))
	_, _, _ = unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&moment)), 0, 0)
}
