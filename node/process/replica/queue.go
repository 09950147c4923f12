package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weir-lb/weir/node/process/fdpass"
)

// ConnQueue is a listening socket without an address, shared by the old and new processes of successive upgrades. Any of
// them can dial, and a connection waits until one of them accepts. Dialing fails, and waiting connections close, once
// no process holds the accepting side.
//
// It is a socket pair. A dialer creates a second pair and sends one end of it through the first.
type ConnQueue struct {
	dialEnd, acceptEnd *net.UnixConn
}

// errNoListener is returned by Dial when no process holds the accepting side of the queue any more.
var errNoListener = errors.New("the primary process, which holds the data directory, is not running")

// dialRetryInterval is the interval at which Dial retries while the queue is full.
const dialRetryInterval = 10 * time.Millisecond

// newQueue returns an empty queue.
func newQueue() (*ConnQueue, error) {
	dial, accept, err := fdpass.SocketPair(syscall.SOCK_SEQPACKET)
	if err != nil {
		return nil, err
	}
	return queueFromFiles(dial, accept)
}

// OpenQueue returns the queue whose descriptors the old process has sent; see [Replicator.DupConnQueueFiles]. It takes
// ownership of them.
func OpenQueue(fds []int) (*ConnQueue, error) {
	if len(fds) != 2 {
		fdpass.CloseAll(fds)
		return nil, fmt.Errorf("open replica queue: got %d descriptors, want 2", len(fds))
	}
	return queueFromFiles(fdpass.NewFile(fds[0]), fdpass.NewFile(fds[1]))
}

func queueFromFiles(dialFile, acceptFile *os.File) (*ConnQueue, error) {
	dial, dialErr := fdpass.FileConn(dialFile)
	accept, acceptErr := fdpass.FileConn(acceptFile)
	if err := errors.Join(dialErr, acceptErr); err != nil {
		return nil, err // if only one of the two connections was opened, the garbage collector closes it
	}
	return &ConnQueue{dial, accept}, nil
}

// Dial returns a new connection, which may not have been accepted yet.
func (q *ConnQueue) Dial(ctx context.Context) (net.Conn, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	defer syscall.Close(fds[1])
	conn, err := fdpass.FileConn(fdpass.NewFile(fds[0]))
	if err != nil {
		return nil, err
	}
	for {
		switch err := q.enqueue(fds[1]); err {
		case nil:
			return conn, nil
		case syscall.EAGAIN, syscall.EINTR:
		case syscall.EPIPE, syscall.ECONNRESET:
			return nil, errors.Join(errNoListener, conn.Close())
		default:
			return nil, errors.Join(err, conn.Close())
		}
		select {
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), conn.Close())
		case <-time.After(dialRetryInterval):
		}
	}
}

// enqueue sends fd without blocking: a write deadline would affect all concurrent dialers.
func (q *ConnQueue) enqueue(fd int) (err error) {
	raw, err := q.dialEnd.SyscallConn()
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
func (q *ConnQueue) Listen() net.Listener {
	_ = q.acceptEnd.SetReadDeadline(time.Time{}) // if the socket is closed, Accept reports the error
	return &queueListener{conn: q.acceptEnd}
}

// CloseAccept permanently closes this process's accepting side.
func (q *ConnQueue) CloseAccept() { _ = q.acceptEnd.Close() } // Close fails only if the socket is already closed

// Close closes the dialing and the accepting side of the queue.
func (q *ConnQueue) Close() error {
	q.CloseAccept()
	return q.dialEnd.Close()
}

type queueListener struct {
	conn   *net.UnixConn
	closed atomic.Bool
}

// Accept implements net.Listener.
func (l *queueListener) Accept() (net.Conn, error) {
	for {
		fds, err := fdpass.Receive(l.conn, make([]byte, 1), 1)
		if err != nil && l.closed.Load() {
			return nil, net.ErrClosed
		}
		if err != nil {
			return nil, err
		}
		// If this process is out of descriptors, the connection is dropped and the dialer sees it close.
		if len(fds) == 1 {
			if conn, err := fdpass.FileConn(fdpass.NewFile(fds[0])); err == nil {
				return conn, nil
			}
		}
	}
}

// Close implements net.Listener.
func (l *queueListener) Close() error {
	if l.closed.Swap(true) {
		return nil
	}
	return l.conn.SetReadDeadline(time.Unix(1, 0))
}

// Addr implements net.Listener.
func (l *queueListener) Addr() net.Addr { return &net.UnixAddr{Net: "unix"} }
