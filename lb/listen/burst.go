package listen

import (
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// During a burst of connections, TCP_DEFER_ACCEPT is turned on, so that the kernel rather than firstBytesWaiter holds each
// connection until its first bytes arrive. That saves a tenth of the cost of a request on a new connection (benchmark
// new-conn); behavior is otherwise the same. The option is not left on because a client that sends nothing is then
// accepted a second late, and is equally late to learn that the port has closed.
const (
	// A burst is burstMinConns connections within burstWindow. It enables TCP_DEFER_ACCEPT for tcpDeferAcceptPeriod, repeatedly if
	// it continues.
	burstMinConns        = 100
	burstWindow          = 100 * time.Millisecond
	tcpDeferAcceptPeriod = time.Second
)

// burstDetector tracks a listener's connection rate.
type burstDetector struct {
	mu                 sync.Mutex
	connCount          int
	windowStart        time.Time
	deferAcceptEnabled atomic.Bool
}

// countConnForBurstDetection counts a connection that has sent data toward burst detection. Connections without data do not count:
// TCP_DEFER_ACCEPT would hold them and then deliver them all at once a second later.
func (l *listener) countConnForBurstDetection(s *Socket) {
	r := &l.burstDetector
	r.mu.Lock()
	defer r.mu.Unlock()
	r.connCount++
	if r.connCount < burstMinConns {
		return
	}
	if time.Since(r.windowStart) < burstWindow && !r.deferAcceptEnabled.Swap(true) {
		l.setTCPDeferAccept(s, true)
		time.AfterFunc(tcpDeferAcceptPeriod, func() {
			l.setTCPDeferAccept(s, false)
			r.deferAcceptEnabled.Store(false)
		})
	}
	r.connCount = 0
	r.windowStart = time.Now()
}

// setTCPDeferAccept turns TCP_DEFER_ACCEPT on or off. It does nothing if s.dispatchWithoutData is set, because the
// configuration then determines the option. It ignores errors, which occur for Unix and closed sockets.
func (l *listener) setTCPDeferAccept(s *Socket, on bool) {
	if !s.dispatchWithoutData.Load() {
		option := sockopt{"TCP_DEFER_ACCEPT", syscall.IPPROTO_TCP, syscall.TCP_DEFER_ACCEPT, boolToInt(on)}
		_ = l.raw.Control(func(fd uintptr) { _ = option.set(fd) })
	}
}
