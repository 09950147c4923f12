package listen

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Conn is an accepted TCP or Unix socket connection. It is cheaper than those of package net; see listener.
//
// It registers with the runtime's netpoller at the first operation that may block, which is any but TryUnpolled,
// CloseBatched and Close. A connection whose only request has already arrived is thus served and closed without the
// netpoller.
type Conn struct {
	listener *listener // nil if created by NewConn
	remote   endpoint  // invalid for Unix sockets, like local
	local    *endpoint // shared with the listener unless it is a wildcard; nil if from NewConn
	fd       int32
	closed   atomic.Bool

	mu   sync.Mutex              // serializes netpoller registration and closing
	file atomic.Pointer[os.File] // nil until registered with the netpoller
	raw  syscall.RawConn         // from file

	Handoff *Handoff // nil unless created by Set.HandOff

	deferral   *deferral     // nil if the connection was not deferred
	deferredAt time.Duration // relative to listener.opened
}

var _ net.Conn = (*Conn)(nil)

// NewConn wraps a non-blocking outgoing TCP or Unix socket.
func NewConn(fd int, to netip.AddrPort) *Conn { return &Conn{fd: int32(fd), remote: endpoint(to)} }

// TryUnpolled calls f with the descriptor and returns its result, provided the connection is not registered with the
// netpoller. Otherwise it returns false without calling f. f may serve a whole request; the connection must not be
// closed meanwhile.
func (c *Conn) TryUnpolled(f func(fd uintptr) bool) bool {
	if c.file.Load() != nil || c.closed.Load() {
		return false
	}
	return f(uintptr(c.fd))
}

// Descriptor returns the socket's file descriptor, which is valid until Close.
func (c *Conn) Descriptor() int32 { return c.fd }

// register adds the connection to the netpoller, if necessary, and returns its file.
func (c *Conn) register() (*os.File, error) {
	if file := c.file.Load(); file != nil {
		return file, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	file := c.file.Load()
	if file != nil {
		return file, nil
	}
	if c.closed.Load() {
		return nil, net.ErrClosed
	}
	if c.deferral != nil {
		c.deferral.unwatch(c.fd)
	}
	file = os.NewFile(uintptr(c.fd), "connection")
	raw, err := file.SyscallConn()
	if err != nil {
		return nil, err
	}
	c.raw = raw
	c.file.Store(file)
	return file, nil
}

// Remote returns the client's address, which is invalid for a Unix socket. IPv4-mapped addresses are unmapped.
func (c *Conn) Remote() netip.AddrPort { return netip.AddrPort(c.remote) }

// Local returns the address that the client connected to, in the same form as Remote.
func (c *Conn) Local() netip.AddrPort { return netip.AddrPort(*c.local) }

// DeferredFor returns the time since a deferred connection was accepted, or 0 if it was not deferred.
func (c *Conn) DeferredFor() time.Duration {
	if c.deferral == nil {
		return 0
	}
	return time.Since(c.listener.opened) - c.deferredAt
}

// RemoteAddr implements net.Conn. Like LocalAddr, it does not allocate.
func (c *Conn) RemoteAddr() net.Addr {
	if !c.Remote().IsValid() {
		return &net.UnixAddr{Net: "unix"}
	}
	return &c.remote
}

// LocalAddr implements net.Conn. For a Unix socket it returns the path.
func (c *Conn) LocalAddr() net.Addr {
	if c.local == nil {
		var at net.Addr
		_ = c.control("getsockname", func(fd uintptr) (err error) { at, err = localAddr(int(fd)); return err }) // fails only if closed
		return at
	}
	if !c.Local().IsValid() {
		return c.listener.addr
	}
	return c.local
}

// SyscallConn implements syscall.Conn. It does not allocate.
func (c *Conn) SyscallConn() (syscall.RawConn, error) { return (*rawConn)(c), nil }

// rawConn adapts Conn to syscall.RawConn.
type rawConn Conn

// Control implements syscall.RawConn.
func (c *rawConn) Control(f func(fd uintptr)) error {
	if _, err := (*Conn)(c).register(); err != nil {
		return err
	}
	return c.raw.Control(f)
}

// Read implements syscall.RawConn.
func (c *rawConn) Read(f func(fd uintptr) bool) error {
	if _, err := (*Conn)(c).register(); err != nil {
		return err
	}
	return c.raw.Read(f)
}

// Write implements syscall.RawConn.
func (c *rawConn) Write(f func(fd uintptr) bool) error {
	if _, err := (*Conn)(c).register(); err != nil {
		return err
	}
	return c.raw.Write(f)
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	file, err := c.register()
	if err != nil {
		return 0, err
	}
	n, err := file.Read(p)
	return n, c.mapClosedError(err)
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	file, err := c.register()
	if err != nil {
		return 0, err
	}
	n, err := file.Write(p)
	return n, c.mapClosedError(err)
}

// mapClosedError converts errors on a closed connection to net.ErrClosed, which callers test for.
func (c *Conn) mapClosedError(err error) error {
	if err != nil && (c.closed.Load() || errors.Is(err, os.ErrClosed)) {
		return net.ErrClosed
	}
	return err
}

// Close implements net.Conn. It may be called from any goroutine and unblocks pending operations.
func (c *Conn) Close() error {
	file, err := c.markClosed()
	if file == nil {
		return err
	}
	return file.Close()
}

// CloseBatched is a cheaper Close for a connection on which no goroutine is blocked: the runtime's cleanup is deferred
// and batched. The client sees no difference. Only Close may be called afterwards.
func (c *Conn) CloseBatched() error {
	file, err := c.markClosed()
	if file == nil {
		return err
	}
	if c.listener == nil {
		return file.Close()
	}
	return c.listener.reaper.closeSocket(int(c.fd), file)
}

// markClosed marks c as closed. It closes an unregistered descriptor directly; otherwise it returns the file for the
// caller to close.
func (c *Conn) markClosed() (*os.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed.Swap(true) {
		return nil, net.ErrClosed
	}
	if c.Handoff != nil {
		defer c.Handoff.OnClose()
	}
	if file := c.file.Load(); file != nil {
		return file, nil
	}
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOSE, uintptr(c.fd), 0, 0)
	if errno != 0 && errno != syscall.EINTR { // the descriptor is closed even after EINTR
		return nil, os.NewSyscallError("close", errno)
	}
	return nil, nil
}

// CloseWrite shuts down the writing side.
func (c *Conn) CloseWrite() error {
	return c.control("shutdown", func(fd uintptr) error {
		return syscall.Shutdown(int(fd), syscall.SHUT_WR)
	})
}

// ResetOnClose makes Close send a RST, so that the kernel frees the connection at once.
func (c *Conn) ResetOnClose() error {
	l := syscall.Linger{Onoff: 1}
	return c.control("setsockopt", func(fd uintptr) error {
		return syscall.SetsockoptLinger(int(fd), syscall.SOL_SOCKET, syscall.SO_LINGER, &l)
	})
}

// control runs a system call on the descriptor, which cannot be closed meanwhile.
func (c *Conn) control(name string, call func(fd uintptr) error) error {
	var callErr error
	if err := (*rawConn)(c).Control(func(fd uintptr) { callErr = call(fd) }); err != nil {
		return c.mapClosedError(err)
	}
	return os.NewSyscallError(name, callErr)
}

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error { return c.setDeadline((*os.File).SetDeadline, t) }

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	return c.setDeadline((*os.File).SetReadDeadline, t)
}

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	return c.setDeadline((*os.File).SetWriteDeadline, t)
}

func (c *Conn) setDeadline(set func(*os.File, time.Time) error, t time.Time) error {
	file, err := c.register()
	if err != nil {
		return err
	}
	return c.mapClosedError(set(file, t))
}

// endpoint adapts netip.AddrPort to net.Addr.
type endpoint netip.AddrPort

// Network implements net.Addr.
func (*endpoint) Network() string { return "tcp" }

// String implements net.Addr.
func (e *endpoint) String() string { return netip.AddrPort(*e).String() }

// AddrPort returns the address, like net.TCPAddr.AddrPort.
func (e *endpoint) AddrPort() netip.AddrPort { return netip.AddrPort(*e) }
