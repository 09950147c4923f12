package listen

import (
	"errors"
	"math"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// listener is a listening stream socket. It is cheaper than those of package net: non-blocking calls bypass the
// scheduler, the client's address comes from accept4, and getsockname is called only on wildcard sockets. Only one
// goroutine may accept at a time.
type listener struct {
	addr          net.Addr
	localAddrPort addrPortAdapter // bound address; not used for wildcards, invalid for Unix sockets
	isWildcard    bool
	file          *os.File
	raw           syscall.RawConn
	reaper        *fdReaper
	openedAt      time.Time
	closed        atomic.Bool
	burstDetector burstDetector

	// State shared between the accept method and its callback, acceptQueued.
	acceptFunc    func(fd uintptr) bool // l.acceptQueued, allocated once
	acceptLimit   int
	acceptedConns []*Conn
	acceptErr     error
}

// newListener wraps a bound, non-blocking socket. It closes file on error.
func newListener(file *os.File, r *fdReaper) (*listener, error) {
	l := &listener{file: file, reaper: r, openedAt: time.Now()}
	l.acceptFunc = l.acceptQueued
	var err error
	l.raw, err = file.SyscallConn()
	if err == nil {
		err = l.raw.Control(func(fd uintptr) { l.addr, l.acceptErr = localAddr(int(fd)) })
	}
	err = errors.Join(err, l.acceptErr)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	if tcp, ok := l.addr.(*net.TCPAddr); ok {
		l.localAddrPort = addrPortAdapter(unmapAddrPort(tcp.AddrPort()))
		l.isWildcard = l.localAddrPort.AddrPort().Addr().IsUnspecified()
	}
	return l, nil
}

// Addr implements boundSocket.
func (l *listener) Addr() net.Addr { return l.addr }

// listen implements boundSocket.
func (l *listener) listen(spec *AddressSpec, report func(error)) error {
	return configureAndListen(l, spec, report)
}

// Close implements boundSocket.
func (l *listener) Close() error {
	l.closed.Store(true)
	return l.file.Close()
}

// SetDeadline sets the deadline for accept.
func (l *listener) SetDeadline(t time.Time) error { return l.file.SetDeadline(t) }

func (l *listener) SyscallConn() (syscall.RawConn, error) { return l.raw, nil }

// File returns a duplicate descriptor. Unlike one from package net, it stays non-blocking when passed to a child
// process; a mode change would affect this process too.
func (l *listener) File() (*os.File, error) {
	var fd int
	err := withSocketFD(l.file, func(own int) (err error) {
		fd, err = unix.FcntlInt(uintptr(own), unix.F_DUPFD_CLOEXEC, 0)
		return os.NewSyscallError("fcntl", err)
	})
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "listener"), nil
}

// accept waits for a connection and returns up to limit queued ones. The slice is valid until the next call, and may be
// non-empty even with an error.
func (l *listener) accept(limit int) ([]*Conn, error) {
	l.acceptLimit = limit
	if err := l.raw.Read(l.acceptFunc); err != nil {
		if l.closed.Load() {
			err = net.ErrClosed
		}
		return nil, err
	}
	return l.acceptedConns, l.acceptErr
}

// acceptNow accepts all queued connections without blocking.
func (l *listener) acceptNow() ([]*Conn, error) {
	l.acceptLimit = math.MaxInt
	if err := l.raw.Control(func(fd uintptr) { l.acceptQueued(fd) }); err != nil {
		return nil, err
	}
	return l.acceptedConns, l.acceptErr
}

// acceptQueued is accept's callback. It returns false if the queue is empty.
func (l *listener) acceptQueued(fd uintptr) bool {
	l.acceptedConns = l.acceptedConns[:0]
	l.acceptErr = nil
	for len(l.acceptedConns) < l.acceptLimit && l.acceptErr == nil && hasPendingConn(fd) {
		var c *Conn
		c, l.acceptErr = l.accept4(fd)
		if c != nil {
			l.acceptedConns = append(l.acceptedConns, c)
		} else if l.acceptErr == syscall.EAGAIN { // another process accepted the connection first
			l.acceptErr = nil
			break
		}
	}
	return len(l.acceptedConns) > 0 || l.acceptErr != nil
}

// hasPendingConn reports whether the accept queue may be non-empty. Getting EAGAIN from accept4 costs several times as
// much, because the kernel allocates a socket before it checks the queue.
func hasPendingConn(fd uintptr) bool {
	pfd := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
	now := syscall.Timespec{}
	n, _, errno := syscall.RawSyscall6(syscall.SYS_PPOLL, uintptr(unsafe.Pointer(&pfd)), 1, uintptr(unsafe.Pointer(&now)), 0, 0, 0)
	return n != 0 || errno != 0
}

// accept4 accepts one connection from the listening descriptor. It returns nil, nil if the client disconnected while
// queued.
func (l *listener) accept4(listening uintptr) (*Conn, error) {
	var sa syscall.RawSockaddrAny
	size := uint32(unsafe.Sizeof(sa))
	fd, _, errno := syscall.RawSyscall6(syscall.SYS_ACCEPT4, listening, uintptr(unsafe.Pointer(&sa)), uintptr(unsafe.Pointer(&size)),
		syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0, 0)
	switch errno {
	case 0:
	case syscall.EINTR, syscall.ECONNABORTED:
		return nil, nil
	case syscall.EAGAIN:
		return nil, errno
	default:
		return nil, os.NewSyscallError("accept4", errno)
	}
	c := &Conn{fd: int32(fd), listener: l, local: &l.localAddrPort, remote: addrPortAdapter(addrPortOf(&sa))}
	if l.isWildcard {
		size = uint32(unsafe.Sizeof(sa))
		if _, _, errno := syscall.RawSyscall(syscall.SYS_GETSOCKNAME, fd, uintptr(unsafe.Pointer(&sa)), uintptr(unsafe.Pointer(&size))); errno != 0 {
			return nil, errors.Join(os.NewSyscallError("getsockname", errno), c.Close())
		}
		reached := addrPortAdapter(addrPortOf(&sa))
		c.local = &reached
	}
	return c, nil
}

// setNonblock restores non-blocking mode, which accept4 relies on and another process sharing the socket may have
// cleared.
func (l *listener) setNonblock() error {
	return withSocketFD(l.file, func(fd int) error { return syscall.SetNonblock(fd, true) })
}

// addrPortOf converts a raw IP socket address. IPv4-mapped addresses are unmapped.
func addrPortOf(sa *syscall.RawSockaddrAny) netip.AddrPort {
	switch sa.Addr.Family {
	case syscall.AF_INET:
		in := (*syscall.RawSockaddrInet4)(unsafe.Pointer(sa))
		return netip.AddrPortFrom(netip.AddrFrom4(in.Addr), portOf(&in.Port))
	case syscall.AF_INET6:
		in := (*syscall.RawSockaddrInet6)(unsafe.Pointer(sa))
		addr := netip.AddrFrom16(in.Addr).Unmap()
		if in.Scope_id != 0 {
			addr = addr.WithZone(IPv6ZoneName(int(in.Scope_id)))
		}
		return netip.AddrPortFrom(addr, portOf(&in.Port))
	}
	return netip.AddrPort{}
}

// portOf reads a port in network byte order.
func portOf(port *uint16) uint16 {
	b := (*[2]byte)(unsafe.Pointer(port))
	return uint16(b[0])<<8 | uint16(b[1])
}

// IPv6ZoneName returns the name of an interface, or its index if it no longer exists.
func IPv6ZoneName(index int) string {
	if i, err := net.InterfaceByIndex(index); err == nil {
		return i.Name
	}
	return strconv.Itoa(index)
}
