package wire

import (
	"syscall"
	"time"
)

// Connect connects the socket that will become the relay's Server. A timeout of 0 means none. The first call of connect
// starts the attempt; later calls return its result, or syscall.EINPROGRESS. The relay's event loop does the waiting,
// so the socket is never registered with the Go poller, which makes a short session 10% cheaper (the tcp-new
// benchmark). The caller must then call Start or AbortConnect, and AbortConnect after an error.
func (x *Relay) Connect(fd int, timeout time.Duration, connect func(fd int) error) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.delayedAck = x.FirstSender != nil && x.FirstSender.side.Load() == senderClient; x.delayedAck {
		setQuickAck(int32(fd), 0)
	}
	err := connect(fd)
	if err != syscall.EINPROGRESS {
		return err
	}
	if err := x.loop.add(x, int32(fd), writableEvents); err != nil {
		return err
	}
	x.down.from, x.connecting, x.earlyEvent = int32(fd), true, false
	due := deadlineAfter(Now(), timeout)
	for x.setTimer(timeout); err == syscall.EINPROGRESS; err = connect(fd) {
		if due != 0 && Now() >= due {
			return ErrTimeout
		}
		x.connectEvent.Wait()
	}
	return err
}

// AbortConnect undoes Connect for a relay that will not be started.
func (x *Relay) AbortConnect() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.connecting {
		x.connecting = false
		x.setTimer(0)
		x.loop.remove(x)
	}
}
