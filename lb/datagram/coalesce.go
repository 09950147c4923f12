package datagram

import (
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// coalesceThreshold is the number of datagrams per round from which waiting for more pays off.
	coalesceThreshold = 2
	// coalesceDelay is the wait per datagram. The kernel adds about 50 µs; see PR_SET_TIMERSLACK.
	coalesceDelay = 3 * time.Microsecond
)

// coalesce sleeps briefly under load so that the next round handles more datagrams, which amortizes the cost of the
// round and of waking the receivers. It makes a request and its response a fifth cheaper (benchmark udp) and may add 50
// to 150 µs of latency. It does not sleep after a full batch or while new clients are queued.
func (l *Listener) coalesce() {
	if l.received < coalesceThreshold || l.received >= batchSize || l.backlog.nonEmpty() {
		return
	}
	runtime.Gosched()
	delay := unix.NsecToTimespec(int64(l.received) * int64(coalesceDelay))
	_, _, _ = unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&delay)), 0, 0)
}
