package wire

import (
	"syscall"
	"time"
)

// Connect connects the socket that is to be the relay's Server, within a time unless that is 0. connect begins it, and tells
// when it is called again what has come of it: syscall.EINPROGRESS while nothing has. The relay's loop waits, so that Go's poller
// need not know the socket, which makes a short session a tenth cheaper (tcp-new of the bench). Start or Abandon must follow;
// after an error, Abandon.
func (x *Relay) Connect(fd int, within time.Duration, connect func(fd int) error) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.held = x.Opener != nil && x.Opener.known.Load() == byClient; x.held {
		setQuickAck(int32(fd), 0)
	}
	err := connect(fd)
	if err != syscall.EINPROGRESS {
		return err
	}
	if err := x.loop.add(x, int32(fd), roomEvents); err != nil {
		return err
	}
	x.down.from, x.connects, x.early = int32(fd), true, false
	due := dueAt(Now(), within)
	for x.alarm(within); err == syscall.EINPROGRESS; err = connect(fd) {
		if due != 0 && Now() >= due {
			return ErrTimeout
		}
		x.news.Wait()
	}
	return err
}

// Abandon undoes Connect for a relay that is not going to start.
func (x *Relay) Abandon() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.connects {
		x.connects = false
		x.alarm(0)
		x.loop.forget(x)
	}
}
