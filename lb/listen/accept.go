package listen

import (
	"errors"
	"net"
	"os"
	"runtime"
	"syscall"
	"time"

	"github.com/weir-lb/weir/lb/yield"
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
	socket      *Socket
	accept      func(limit int) ([]*Conn, error) // waits for new connections and returns up to limit of them; see listener.accept
	handleConn  func(*Conn, *Socket)
	reportError func(error)
	failure     *acceptFailure
	fdHeadroom  fdHeadroom
	pacer       *yield.Pacer
}

// run accepts connections until the descriptor is closed, or stop is closed and the descriptor's deadline expires. An
// accept(2) error never ends the loop: run reports it once, backs off and retries, since descriptors are freed as
// connections close.
func (a *acceptor) run(stop <-chan struct{}) { a.repeat(stop, a.acceptBatch) }

// repeat is run for any way to accept and dispatch connections.
func (a *acceptor) repeat(stop <-chan struct{}, accept func() error) {
	var reported string // text of the last reported error, to avoid repeating it
	for {
		pause := acceptBackoff
		switch err := accept(); {
		case err == nil:
			reported = ""
			continue
		case errors.Is(err, net.ErrClosed), errors.Is(err, os.ErrDeadlineExceeded):
			return
		case errors.Is(err, syscall.EMFILE) && a.fdHeadroom.shedIdle():
			pause = acceptPauseAfterShed
		default:
			failure := &AcceptError{Address: a.socket.Name(), Err: err}
			a.failure.record(failure)
			if failure.Error() != reported {
				reported = failure.Error()
				a.reportError(failure)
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
	a.pacer.Checkpoint()
	limit := min(a.fdHeadroom.maxConnsToAcceptNow(), maxAcceptBatch)
	if limit == 0 {
		return syscall.EMFILE
	}
	conns, err := a.accept(limit)
	a.fdHeadroom.recordAccept(conns, err)
	runtime.Gosched() // yield before dispatching, so that the clients' first bytes have usually arrived and firstBytesWaiter need not wait for them
	for _, c := range conns {
		a.handleConn(c, a.socket)
	}
	clear(conns)
	return err
}
