package listen

import (
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// While many connections come the kernel does a deferral's work (TCP_DEFER_ACCEPT), which saves a tenth of a request on a new
// connection (new-conn of the bench). Nothing else changes: they are accepted with their first bytes. It is not left on, since a
// client that says nothing is accepted a second late then, and only then hears that a port has closed.
const (
	// A rush is rushSize connections within rushTime. The kernel helps for rushLasts, and again if it goes on.
	rushSize  = 100
	rushTime  = 100 * time.Millisecond
	rushLasts = time.Second
)

// rush counts the connections of a listener.
type rush struct {
	mu    sync.Mutex
	came  int
	since time.Time
	on    atomic.Bool
}

// countForRush counts a connection whose first bytes are here. Those of clients who say nothing are no rush: held back in the
// kernel they would come a second later, all at once.
func (l *listener) countForRush(s *Socket) {
	r := &l.rush
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.came++; r.came < rushSize {
		return
	}
	if time.Since(r.since) < rushTime && !r.on.Swap(true) {
		l.deferInKernel(s, true)
		time.AfterFunc(rushLasts, func() {
			l.deferInKernel(s, false)
			r.on.Store(false)
		})
	}
	r.came, r.since = 0, time.Now()
}

// deferInKernel sets the option, unless a reload has made the socket a prompt one and set what is right for it. It fails for unix
// sockets, which have no such thing, and closed ones.
func (l *listener) deferInKernel(s *Socket, on bool) {
	if !s.prompt.Load() {
		option := sockopt{"TCP_DEFER_ACCEPT", syscall.IPPROTO_TCP, syscall.TCP_DEFER_ACCEPT, flag(on)}
		_ = l.raw.Control(func(fd uintptr) { _ = option.set(fd) })
	}
}
