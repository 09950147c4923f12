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

// Errors returned by blocking reads and writes.
var (
	// ErrTimeout means that the timeout set by SetReadTimeout or SetWriteTimeout has expired.
	ErrTimeout = errors.New("timed out")
	// ErrInterrupted means that another goroutine called Interrupt.
	ErrInterrupted = errors.New("interrupted")
)

// Socket is one connected stream socket.
type Socket struct {
	conn net.Conn
	raw  syscall.RawConn // for blocking operations

	fd     int32 // for non-blocking system calls; see withFD
	closed atomic.Bool
	fdMu   sync.Mutex // held while using fd and while setting closed

	deadlines
	writeTimeout time.Duration // 0 means no timeout

	readOp        *readOp // allocated lazily: connections that only use Serve never need it
	tryBeforePoll bool    // conn is an unpolledConn and has not been read yet
}

var _ io.ReadWriteCloser = (*Socket)(nil)

// unpolledConn is a connection that registers with the Go poller only when it first blocks, such as a listen.Conn.
type unpolledConn interface {
	Descriptor() int32
	// TryUnpolled calls f once and returns its result. If the connection is already registered with the poller, it returns
	// false without calling f.
	TryUnpolled(f func(fd uintptr) bool) bool
}

// Init makes s wrap conn, which must be backed by a socket. From then on conn must be closed only through s.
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
	if c, ok := conn.(unpolledConn); ok {
		s.fd, s.tryBeforePoll = c.Descriptor(), true
		return nil
	}
	return raw.Control(func(fd uintptr) { s.fd = int32(fd) })
}

// Conn returns the connection s wraps.
func (s *Socket) Conn() net.Conn { return s.conn }

// withFD runs a system call that does not block on the peer, though it may block on the disk. It holds off Close, so
// the descriptor cannot be reused during the call.
func (s *Socket) withFD(call func(fd uintptr) (int, error)) (int, error) {
	s.fdMu.Lock()
	defer s.fdMu.Unlock()
	if s.closed.Load() {
		return 0, net.ErrClosed
	}
	return call(uintptr(s.fd))
}

// Close waits for any withFD call in progress, closes the connection and unblocks reads and writes. It may be called
// from any goroutine.
func (s *Socket) Close() error {
	s.setClosed()
	return s.conn.Close()
}

// CloseBatched closes a connection on which no goroutine is blocked. It is cheaper than Close if the underlying connection
// supports it.
func (s *Socket) CloseBatched() error {
	if r, ok := s.conn.(interface{ CloseBatched() error }); ok {
		s.setClosed()
		return r.CloseBatched()
	}
	return s.Close()
}

func (s *Socket) setClosed() {
	s.fdMu.Lock()
	defer s.fdMu.Unlock()
	s.closed.Store(true)
}

// mapClosedError returns net.ErrClosed if s is closed, and err otherwise. Not every connection type reports
// net.ErrClosed itself.
func (s *Socket) mapClosedError(err error) error {
	if s.closed.Load() {
		return net.ErrClosed
	}
	return err
}

// Shutdown shuts down both directions, so reads return EOF and writes fail. The descriptor stays open. It may be called
// from any goroutine.
func (s *Socket) Shutdown() { s.shutdown(syscall.SHUT_RDWR) }

// CloseRead shuts down the read side, so reads return EOF. It may be called from any goroutine.
func (s *Socket) CloseRead() { s.shutdown(syscall.SHUT_RD) }

// shutdown ignores errors: it fails only if the connection has already ended.
func (s *Socket) shutdown(how int) {
	_, _ = s.withFD(func(fd uintptr) (int, error) { return 0, syscall.Shutdown(int(fd), how) })
}
