package listen

import (
	"errors"
	"net"
	"os"
	"runtime"
	"syscall"
	"time"
)

const (
	// maxArrivals is how many connections are accepted before they are handed over.
	maxArrivals = 64
	// acceptPause is how long accepting rests after a failure such as running out of file descriptors. It is nginx's
	// accept_mutex_delay.
	acceptPause = 500 * time.Millisecond
)

// acceptor is the goroutine of a listening descriptor.
type acceptor struct {
	socket   *Socket
	accept   func(most int) ([]*Conn, error) // see listener.accept
	handle   func(*Conn, *Socket)
	report   func(error)
	headroom headroom
}

// run hands over connections until the descriptor is closed, or stop is and its deadline has passed. A failing accept(2) never
// ends it: it reports the condition once, rests, and tries again, since descriptors come back when connections end.
func (a *acceptor) run(stop <-chan struct{}) {
	var reported string // the failure that lasts
	for {
		pause := acceptPause
		switch err := a.acceptSome(); {
		case err == nil:
			reported = ""
			continue
		case errors.Is(err, net.ErrClosed), errors.Is(err, os.ErrDeadlineExceeded):
			return
		case errors.Is(err, syscall.EMFILE) && a.headroom.relieve():
			pause = relievePause
		default:
			if failure := (&AcceptError{Name: a.socket.Name(), Err: err}); failure.Error() != reported {
				reported = failure.Error()
				a.report(failure)
			}
		}
		select {
		case <-time.After(pause):
		case <-stop:
			return
		}
	}
}

// acceptSome waits for connections, and hands them over.
func (a *acceptor) acceptSome() error {
	most := min(a.headroom.allowance(), maxArrivals)
	if most == 0 {
		return syscall.EMFILE
	}
	conns, err := a.accept(most)
	a.headroom.took(conns, err)
	runtime.Gosched() // the first bytes of a connection are moments behind it, and one that has them need not wait for them
	for _, c := range conns {
		a.handle(c, a.socket)
	}
	clear(conns)
	return err
}
