package wire

import (
	"syscall"
	"time"
)

// Connect connects socket fd, which will become the relay's Server. A timeout of 0 means none. The connect callback
// starts the attempt on its first call; later calls return the result, or syscall.EINPROGRESS. The relay's event loop
// does the waiting, so the socket is never registered with the Go poller, which makes a short session 10% cheaper (the
// tcp-new benchmark). After success the caller must call Start or AbortConnect; after an error, AbortConnect.
func (x *Relay) Connect(fd int, timeout time.Duration, connect func(fd int) error) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	err := connect(fd)
	if err != syscall.EINPROGRESS {
		return err
	}
	if err := x.loop.add(x, int32(fd), relayEpollEventsWithWritable); err != nil {
		return err
	}
	x.toClient.srcFD = int32(fd)
	x.connecting = true
	x.serverReadableBeforeStart = false
	due := deadlineAfter(Now(), timeout)
	for x.setTimer(timeout); err == syscall.EINPROGRESS; err = connect(fd) {
		if due != 0 && Now() >= due {
			return ErrTimeout
		}
		x.connectCond.Wait()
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
