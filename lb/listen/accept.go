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
	// maxAcceptBatch is how many connections are accepted before they are dispatched.
	maxAcceptBatch = 64
	// acceptBackoff is the pause after an accept error such as running out of file descriptors. It equals nginx's
	// accept_mutex_delay.
	acceptBackoff = 500 * time.Millisecond
)

// acceptor runs the accept loop of one listening descriptor.
type acceptor struct {
	socket   *Socket
	accept   func(limit int) ([]*Conn, error) // see listener.accept
	handle   func(*Conn, *Socket)
	report   func(error)
	headroom headroom
}

// run accepts connections until the descriptor is closed, or stop is closed and the descriptor's deadline expires. An
// accept(2) error never ends the loop: run reports it once, backs off and retries, since descriptors are freed as
// connections close.
func (a *acceptor) run(stop <-chan struct{}) {
	var reported string // the ongoing error, already reported
	for {
		pause := acceptBackoff
		switch err := a.acceptBatch(); {
		case err == nil:
			reported = ""
			continue
		case errors.Is(err, net.ErrClosed), errors.Is(err, os.ErrDeadlineExceeded):
			return
		case errors.Is(err, syscall.EMFILE) && a.headroom.shedIdle():
			pause = shedPause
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

// acceptBatch waits for connections and dispatches them.
func (a *acceptor) acceptBatch() error {
	limit := min(a.headroom.allowance(), maxAcceptBatch)
	if limit == 0 {
		return syscall.EMFILE
	}
	conns, err := a.accept(limit)
	a.headroom.recordAccept(conns, err)
	runtime.Gosched() // the first bytes usually follow within moments, which saves waiting for them
	for _, c := range conns {
		a.handle(c, a.socket)
	}
	clear(conns)
	return err
}
