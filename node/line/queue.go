package line

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// Queue is a listening socket without an address, shared by the old and new processes of successive upgrades. Any of
// them can dial, and a connection waits until one of them accepts. Dialing fails, and waiting connections close, once
// no process holds the accepting side.
//
// It is a socket pair. A dialer creates a second pair and sends one end of it through the first.
type Queue struct {
	dial, accept *net.UnixConn
}

// ErrNoListener is returned by Dial when no process can accept any more.
var ErrNoListener = errors.New("no process accepts connections")

// dialRetry is the interval at which Dial retries while the queue is full.
const dialRetry = 10 * time.Millisecond

// NewQueue returns an empty queue.
func NewQueue() (*Queue, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_SEQPACKET|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	return OpenQueue(fds[:])
}

// OpenQueue returns the queue whose descriptors SendQueue has sent. It takes ownership of them.
func OpenQueue(fds []int) (*Queue, error) {
	if len(fds) != 2 {
		(&Message{Files: fds}).Discard()
		return nil, errors.New("a connection queue needs two descriptors")
	}
	dial, dialErr := unixConn(os.NewFile(uintptr(fds[0]), "queue"))
	accept, acceptErr := unixConn(os.NewFile(uintptr(fds[1]), "queue"))
	if err := errors.Join(dialErr, acceptErr); err != nil {
		return nil, err // the finalizer closes the other one
	}
	return &Queue{dial, accept}, nil
}

// SendQueue shares q with the other process.
func (l *Line) SendQueue(q *Queue) error {
	dial, err := q.dial.File()
	if err != nil {
		return err
	}
	defer dial.Close()
	accept, err := q.accept.File()
	if err != nil {
		return err
	}
	defer accept.Close()
	return l.Send(Replicas, nil, dial, accept)
}

// Dial returns a new connection, which may not have been accepted yet.
func (q *Queue) Dial(ctx context.Context) (net.Conn, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	defer syscall.Close(fds[1])
	conn, err := unixConn(os.NewFile(uintptr(fds[0]), "replica"))
	if err != nil {
		return nil, err
	}
	for {
		switch err := q.enqueue(fds[1]); err {
		case nil:
			return conn, nil
		case syscall.EAGAIN, syscall.EINTR:
		case syscall.EPIPE, syscall.ECONNRESET:
			return nil, errors.Join(ErrNoListener, conn.Close())
		default:
			return nil, errors.Join(err, conn.Close())
		}
		select {
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), conn.Close())
		case <-time.After(dialRetry):
		}
	}
}

// enqueue sends fd without blocking: a write deadline would affect all concurrent dialers.
func (q *Queue) enqueue(fd int) (err error) {
	raw, err := q.dial.SyscallConn()
	if err != nil {
		return err
	}
	if closed := raw.Control(func(s uintptr) {
		err = syscall.Sendmsg(int(s), []byte{0}, syscall.UnixRights(fd), nil, syscall.MSG_DONTWAIT|syscall.MSG_NOSIGNAL)
	}); closed != nil {
		return closed
	}
	return err
}

// Listen returns a listener for the queue. Closing it leaves waiting connections to the next listener, in this or another process.
// A previous listener's Accept must have returned.
func (q *Queue) Listen() net.Listener {
	_ = q.accept.SetReadDeadline(time.Time{}) // Accept reports a closed socket
	return &listener{conn: q.accept}
}

// CloseAccept permanently closes this process's accepting side.
func (q *Queue) CloseAccept() { _ = q.accept.Close() } // fails only if it is closed already

// Close releases both sides.
func (q *Queue) Close() error {
	q.CloseAccept()
	return q.dial.Close()
}

type listener struct {
	conn   *net.UnixConn
	closed atomic.Bool
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	rights := make([]byte, syscall.CmsgSpace(4))
	for {
		_, n, _, _, err := l.conn.ReadMsgUnix(make([]byte, 1), rights)
		if err != nil && l.closed.Load() {
			return nil, net.ErrClosed
		}
		if err != nil {
			return nil, err
		}
		// Without a free descriptor the connection is dropped, which its dialer sees.
		if fds, _ := parseRights(rights[:n]); len(fds) == 1 {
			if conn, err := unixConn(os.NewFile(uintptr(fds[0]), "replica")); err == nil {
				return conn, nil
			}
		}
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	if l.closed.Swap(true) {
		return nil
	}
	return l.conn.SetReadDeadline(time.Unix(1, 0))
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return &net.UnixAddr{Net: "unix"} }
