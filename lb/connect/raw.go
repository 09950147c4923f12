package connect

import (
	"net/netip"
	"syscall"
	"unsafe"
)

// The system calls here do not block, and are not announced to the scheduler as
// those of package syscall are: that wakes the runtime's monitor thread, which
// then costs more than the calls.

// sockaddr is an address as the system takes it.
type sockaddr struct {
	family   int
	loopback bool
	v4       syscall.RawSockaddrInet4
	v6       syscall.RawSockaddrInet6
}

// sockaddrOf makes one of an address without a zone.
func sockaddrOf(to netip.AddrPort) *sockaddr {
	port := to.Port()<<8 | to.Port()>>8 // in network order
	sa := &sockaddr{loopback: to.Addr().IsLoopback()}
	if addr := to.Addr().Unmap(); addr.Is4() {
		sa.family, sa.v4 = syscall.AF_INET, syscall.RawSockaddrInet4{Family: syscall.AF_INET, Port: port, Addr: addr.As4()}
	} else {
		sa.family, sa.v6 = syscall.AF_INET6, syscall.RawSockaddrInet6{Family: syscall.AF_INET6, Port: port, Addr: addr.As16()}
	}
	return sa
}

// raw is where the system finds the address, and its size.
func (sa *sockaddr) raw() (p unsafe.Pointer, size uint32) {
	if sa.family == syscall.AF_INET6 {
		return unsafe.Pointer(&sa.v6), uint32(unsafe.Sizeof(sa.v6))
	}
	return unsafe.Pointer(&sa.v4), uint32(unsafe.Sizeof(sa.v4))
}

// isOf tells whether it is the address of a socket's own side.
func (sa *sockaddr) isOf(fd int) bool {
	own := sockaddr{family: sa.family, loopback: sa.loopback}
	p, size := own.raw()
	_, _, errno := syscall.RawSyscall(syscall.SYS_GETSOCKNAME, uintptr(fd), uintptr(p), uintptr(unsafe.Pointer(&size)))
	return errno == 0 && own == *sa
}

// connect begins to connect a non-blocking socket, or asks what has come of it:
// EINPROGRESS while nothing has.
func (sa *sockaddr) connect(fd int) error {
	p, size := sa.raw()
	switch _, _, errno := syscall.RawSyscall(syscall.SYS_CONNECT, uintptr(fd), uintptr(p), uintptr(size)); errno {
	case 0, syscall.EISCONN:
		return nil
	case syscall.EINPROGRESS:
		if sa.loopback { // it is there by now, or refused
			return sa.connect(fd)
		}
		return errno
	case syscall.EALREADY, syscall.EINTR:
		return syscall.EINPROGRESS
	default:
		return errno
	}
}

// setNoDelay lets small writes leave at once.
func setNoDelay(fd int) error {
	on := int32(1)
	_, _, errno := syscall.RawSyscall6(syscall.SYS_SETSOCKOPT, uintptr(fd), syscall.IPPROTO_TCP, syscall.TCP_NODELAY,
		uintptr(unsafe.Pointer(&on)), unsafe.Sizeof(on), 0)
	if errno != 0 {
		return errno
	}
	return nil
}
