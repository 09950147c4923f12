package listen

import (
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// During a burst of connections the kernel does the deferral's work (TCP_DEFER_ACCEPT), which saves a tenth of the cost
// of a request on a new connection (benchmark new-conn). Behavior is otherwise the same: connections are accepted with
// their first bytes. The option is not left on because it delays a silent client by a second, including the notice that
// a port has closed.
const (
	// A burst is burstSize connections within burstWindow. It enables TCP_DEFER_ACCEPT for burstDuration, repeatedly if
	// it continues.
	burstSize     = 100
	burstWindow   = 100 * time.Millisecond
	burstDuration = time.Second
)

// burstDetector tracks a listener's connection rate.
type burstDetector struct {
	mu    sync.Mutex
	count int
	since time.Time
	on    atomic.Bool
}

// countForBurst counts a connection that has sent data. Silent clients do not count: deferred in the kernel, they would
// all arrive at once a second later.
func (l *listener) countForBurst(s *Socket) {
	r := &l.burst
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count++; r.count < burstSize {
		return
	}
	if time.Since(r.since) < burstWindow && !r.on.Swap(true) {
		l.deferInKernel(s, true)
		time.AfterFunc(burstDuration, func() {
			l.deferInKernel(s, false)
			r.on.Store(false)
		})
	}
	r.count, r.since = 0, time.Now()
}

// deferInKernel sets TCP_DEFER_ACCEPT, unless a reload has disabled deferral for the socket and set the option itself.
// It ignores errors, which occur for Unix and closed sockets.
func (l *listener) deferInKernel(s *Socket, on bool) {
	if !s.noDefer.Load() {
		option := sockopt{"TCP_DEFER_ACCEPT", syscall.IPPROTO_TCP, syscall.TCP_DEFER_ACCEPT, boolToInt(on)}
		_ = l.raw.Control(func(fd uintptr) { _ = option.set(fd) })
	}
}
