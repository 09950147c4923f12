package connpool

import (
	"net/netip"
	"syscall"
	"unsafe"
)

// The system calls in this file never block, so they are made without notifying the Go scheduler. Notifying it would
// wake the runtime's sysmon thread, which costs more than the calls themselves.

// sockaddr is a socket address in the kernel's format.
type sockaddr struct {
	family   int
	loopback bool
	v4       syscall.RawSockaddrInet4
	v6       syscall.RawSockaddrInet6
}

// sockaddrOf converts an address that has no IPv6 zone.
func sockaddrOf(to netip.AddrPort) *sockaddr {
	port := to.Port()<<8 | to.Port()>>8 // network byte order
	sa := &sockaddr{loopback: to.Addr().IsLoopback()}
	if addr := to.Addr().Unmap(); addr.Is4() {
		sa.family = syscall.AF_INET
		sa.v4 = syscall.RawSockaddrInet4{Family: syscall.AF_INET, Port: port, Addr: addr.As4()}
	} else {
		sa.family = syscall.AF_INET6
		sa.v6 = syscall.RawSockaddrInet6{Family: syscall.AF_INET6, Port: port, Addr: addr.As16()}
	}
	return sa
}

// raw returns the pointer and size to pass to a system call.
func (sa *sockaddr) raw() (p unsafe.Pointer, size uint32) {
	if sa.family == syscall.AF_INET6 {
		return unsafe.Pointer(&sa.v6), uint32(unsafe.Sizeof(sa.v6))
	}
	return unsafe.Pointer(&sa.v4), uint32(unsafe.Sizeof(sa.v4))
}

func (sa *sockaddr) isLocalAddrOf(fd int) bool {
	own := sockaddr{family: sa.family, loopback: sa.loopback}
	p, size := own.raw()
	_, _, errno := syscall.RawSyscall(syscall.SYS_GETSOCKNAME, uintptr(fd), uintptr(p), uintptr(unsafe.Pointer(&size)))
	return errno == 0 && own == *sa
}

// connect starts connecting a non-blocking socket or polls the result. It returns EINPROGRESS while the connection is
// pending.
func (sa *sockaddr) connect(fd int) error {
	p, size := sa.raw()
	switch _, _, errno := syscall.RawSyscall(syscall.SYS_CONNECT, uintptr(fd), uintptr(p), uintptr(size)); errno {
	case 0, syscall.EISCONN:
		return nil
	case syscall.EINPROGRESS:
		if sa.loopback { // a loopback connect has already succeeded or failed, so poll the result now
			return sa.connect(fd)
		}
		return errno
	case syscall.EALREADY, syscall.EINTR:
		return syscall.EINPROGRESS
	default:
		return errno
	}
}

func setNoDelay(fd int) error {
	return setOption(fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, int32(1))
}

func setOption[T any](fd, level, option int, value T) error {
	_, _, errno := syscall.RawSyscall6(syscall.SYS_SETSOCKOPT, uintptr(fd), uintptr(level), uintptr(option),
		uintptr(unsafe.Pointer(&value)), unsafe.Sizeof(value), 0)
	if errno != 0 {
		return errno
	}
	return nil
}
