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

// listener is a listening descriptor. It does what those of package net do at less cost: the calls that cannot block are not
// announced to the scheduler, the client's address is taken from accept4 itself, and the local one is asked for only where the
// socket is bound to a wildcard. One goroutine at a time may accept.
type listener struct {
	addr     net.Addr
	local    endpoint // bound to; invalid where each connection has its own, and for unix sockets
	wildcard bool
	file     *os.File
	raw      syscall.RawConn
	reaper   *reaper
	opened   time.Time
	closed   atomic.Bool
	rush     rush

	// What accept shares with its callback.
	take  func(fd uintptr) bool // l.takeQueued, bound once
	most  int
	conns []*Conn
	err   error
}

// newListener makes a listener of a bound socket, which is non-blocking. It closes the file if it fails.
func newListener(file *os.File, r *reaper) (*listener, error) {
	l := &listener{file: file, reaper: r, opened: time.Now()}
	l.take = l.takeQueued
	var err error
	if l.raw, err = file.SyscallConn(); err == nil {
		err = l.raw.Control(func(fd uintptr) { l.addr, l.err = boundTo(int(fd)) })
	}
	if err = errors.Join(err, l.err); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	if tcp, ok := l.addr.(*net.TCPAddr); ok {
		l.local = endpoint(unmapped(tcp.AddrPort()))
		l.wildcard = l.local.AddrPort().Addr().IsUnspecified()
	}
	return l, nil
}

// Addr implements descriptor.
func (l *listener) Addr() net.Addr { return l.addr }

// Close implements descriptor.
func (l *listener) Close() error {
	l.closed.Store(true)
	return l.file.Close()
}

// SetDeadline ends a wait for connections at t.
func (l *listener) SetDeadline(t time.Time) error { return l.file.SetDeadline(t) }

// SyscallConn implements syscall.Conn.
func (l *listener) SyscallConn() (syscall.RawConn, error) { return l.raw, nil }

// File returns a duplicate. Unlike those of package net it can be handed to a process without becoming blocking, which would
// hold for this process, too.
func (l *listener) File() (*os.File, error) {
	fd, errno := uintptr(0), syscall.Errno(0)
	err := l.raw.Control(func(own uintptr) {
		fd, _, errno = syscall.RawSyscall(syscall.SYS_FCNTL, own, syscall.F_DUPFD_CLOEXEC, 0)
	})
	if err == nil && errno != 0 {
		err = os.NewSyscallError("fcntl", errno)
	}
	if err != nil {
		return nil, err
	}
	return os.NewFile(fd, "listener"), nil
}

// accept waits for a connection, and returns it and those queued behind it, most in all. The list is void at the next call. There
// may be some with an error.
func (l *listener) accept(most int) ([]*Conn, error) {
	l.most = most
	if err := l.raw.Read(l.take); err != nil {
		if l.closed.Load() {
			err = net.ErrClosed
		}
		return nil, err
	}
	return l.conns, l.err
}

// acceptNow is accept without waiting, for all that are queued.
func (l *listener) acceptNow() ([]*Conn, error) {
	l.most = math.MaxInt
	if err := l.raw.Control(func(fd uintptr) { l.takeQueued(fd) }); err != nil {
		return nil, err
	}
	return l.conns, l.err
}

// takeQueued is the callback of accept; false: nobody is queued.
func (l *listener) takeQueued(fd uintptr) bool {
	l.conns, l.err = l.conns[:0], nil
	for len(l.conns) < l.most && l.err == nil && queued(fd) {
		var c *Conn
		if c, l.err = l.accept4(fd); c != nil {
			l.conns = append(l.conns, c)
		} else if l.err == syscall.EAGAIN { // another process has taken it
			l.err = nil
			break
		}
	}
	return len(l.conns) > 0 || l.err != nil
}

// queued tells whether a client may be. To hear from accept4 that nobody is costs several times as much: the kernel makes a socket
// before it looks.
func queued(fd uintptr) bool {
	ask, now := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}, syscall.Timespec{}
	n, _, errno := syscall.RawSyscall6(syscall.SYS_PPOLL, uintptr(unsafe.Pointer(&ask)), 1, uintptr(unsafe.Pointer(&now)), 0, 0, 0)
	return n != 0 || errno != 0
}

// accept4 returns nothing where the client has left while it was queued.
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
	c := &Conn{fd: int32(fd), of: l, local: &l.local, remote: endpoint(addrPortOf(&sa))}
	if l.wildcard {
		size = uint32(unsafe.Sizeof(sa))
		if _, _, errno := syscall.RawSyscall(syscall.SYS_GETSOCKNAME, fd, uintptr(unsafe.Pointer(&sa)), uintptr(unsafe.Pointer(&size))); errno != 0 {
			return nil, errors.Join(os.NewSyscallError("getsockname", errno), c.Close())
		}
		reached := endpoint(addrPortOf(&sa))
		c.local = &reached
	}
	return c, nil
}

// setNonblock makes sure of what accept4 relies on, which another owner of the same socket could have changed.
func (l *listener) setNonblock() error {
	return control(l.file, func(fd int) error { return syscall.SetNonblock(fd, true) })
}

// addrPortOf reads an internet address as the kernel writes it; IPv4 in the form of IPv6 is read as IPv4.
func addrPortOf(sa *syscall.RawSockaddrAny) netip.AddrPort {
	switch sa.Addr.Family {
	case syscall.AF_INET:
		in := (*syscall.RawSockaddrInet4)(unsafe.Pointer(sa))
		return netip.AddrPortFrom(netip.AddrFrom4(in.Addr), portOf(&in.Port))
	case syscall.AF_INET6:
		in := (*syscall.RawSockaddrInet6)(unsafe.Pointer(sa))
		addr := netip.AddrFrom16(in.Addr).Unmap()
		if in.Scope_id != 0 {
			addr = addr.WithZone(ZoneName(int(in.Scope_id)))
		}
		return netip.AddrPortFrom(addr, portOf(&in.Port))
	}
	return netip.AddrPort{}
}

// portOf reads a port, which lies in network order.
func portOf(port *uint16) uint16 {
	b := (*[2]byte)(unsafe.Pointer(port))
	return uint16(b[0])<<8 | uint16(b[1])
}

// ZoneName is the name of an interface, or its number where it is gone.
func ZoneName(index int) string {
	if i, err := net.InterfaceByIndex(index); err == nil {
		return i.Name
	}
	return strconv.Itoa(index)
}
