package wire

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// The ways in which waiting ends without bytes.
var (
	// ErrTimeout: the time that ReadWithin or WriteWithin allows has passed.
	ErrTimeout = errors.New("timed out")
	// ErrInterrupted: another goroutine called Interrupt.
	ErrInterrupted = errors.New("interrupted")
)

// Socket is one connected stream socket.
type Socket struct {
	conn net.Conn
	raw  syscall.RawConn // of conn, for waits

	fd     int32 // of conn, for system calls that do not wait; see withFD
	closed atomic.Bool
	using  sync.Mutex // held by who uses fd, and to set closed

	deadlines
	patience time.Duration // of a write that waits for room, 0: endless

	reading *reading // made when it is needed first: connections that wait in Serve for all their lives do without
	untried bool     // no wait has begun, and conn is unpolled
}

var _ io.ReadWriteCloser = (*Socket)(nil)

// unpolled is a connection of which Go's poller hears only when it is waited for: a listen.Conn.
type unpolled interface {
	Descriptor() int32
	// Try calls f once and returns what that returns; false without a call where the poller knows of the connection.
	Try(f func(fd uintptr) bool) bool
}

// Init makes s wrap a connection that has a socket of its own. From now on only s may close it.
func (s *Socket) Init(conn net.Conn) error {
	sc, ok := conn.(syscall.Conn)
	if !ok {
		return errors.New("connection without a socket")
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return err
	}
	*s = Socket{conn: conn, raw: raw}
	if c, ok := conn.(unpolled); ok {
		s.fd, s.untried = c.Descriptor(), true
		return nil
	}
	return raw.Control(func(fd uintptr) { s.fd = int32(fd) })
}

// Conn returns the connection s wraps.
func (s *Socket) Conn() net.Conn { return s.conn }

// withFD makes a system call that does not wait for the peer, though perhaps for the disk. The socket is not closed
// meanwhile, so that the descriptor is no other connection's.
func (s *Socket) withFD(call func(fd uintptr) (int, error)) (int, error) {
	s.using.Lock()
	defer s.using.Unlock()
	if s.closed.Load() {
		return 0, net.ErrClosed
	}
	return call(uintptr(s.fd))
}

// Close closes the connection, behind a withFD that is underway, and ends waits. It may be called from any goroutine.
func (s *Socket) Close() error {
	s.setClosed()
	return s.conn.Close()
}

// Retire is Close for a connection on which nobody waits, at less cost where the connection knows how.
func (s *Socket) Retire() error {
	if r, ok := s.conn.(interface{ Retire() error }); ok {
		s.setClosed()
		return r.Retire()
	}
	return s.Close()
}

func (s *Socket) setClosed() {
	s.using.Lock()
	defer s.using.Unlock()
	s.closed.Store(true)
}

// failed tells what an error of the raw connection is: on a closed one always net.ErrClosed, which not all kinds of connections say
// by themselves.
func (s *Socket) failed(err error) error {
	if s.closed.Load() {
		return net.ErrClosed
	}
	return err
}

// Shutdown ends both sides of the connection: reads end and writes fail. The descriptor stays. It may be called from any goroutine.
func (s *Socket) Shutdown() { s.shutdown(syscall.SHUT_RDWR) }

// CloseRead makes reads end as if the peer had ended its side. It may be called from any goroutine.
func (s *Socket) CloseRead() { s.shutdown(syscall.SHUT_RD) }

// shutdown fails only where the connection has ended already.
func (s *Socket) shutdown(how int) {
	_, _ = s.withFD(func(fd uintptr) (int, error) { return 0, syscall.Shutdown(int(fd), how) })
}
