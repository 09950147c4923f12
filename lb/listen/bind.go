package listen

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"
)

// Bind creates a socket with the address and options of s. The socket is bound but not listening, so the kernel refuses
// connections. Stream sockets are non-blocking. A stale Unix socket file left by a killed process is replaced.
func Bind(s *Spec) (*os.File, error) {
	fd, err := socket(s)
	if err != nil {
		return nil, &OpenError{Call: "socket", Name: s.Name(), Err: err}
	}
	if err := bind(fd, s); err != nil {
		return nil, errors.Join(err, syscall.Close(fd))
	}
	return os.NewFile(uintptr(fd), "listener"), nil
}

func socket(s *Spec) (int, error) {
	const kind, ipprotoMPTCP = syscall.SOCK_STREAM | syscall.SOCK_NONBLOCK | syscall.SOCK_CLOEXEC, 262
	family := map[string]int{
		"unix": syscall.AF_UNIX, "tcp4": syscall.AF_INET, "tcp6": syscall.AF_INET6, "udp4": syscall.AF_INET, "udp6": syscall.AF_INET6,
	}[s.network()]
	if s.UDP { // blocking, so that Go's netpoller ignores it
		return syscall.Socket(family, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, 0)
	}
	if s.Options.Multipath && s.Path == "" {
		if fd, err := syscall.Socket(family, kind, ipprotoMPTCP); err == nil {
			return fd, nil
		} // fall back to TCP on kernels without MPTCP
	}
	return syscall.Socket(family, kind, 0)
}

func bind(fd int, s *Spec) error {
	for _, opt := range s.Options.beforeBind(s.network()) {
		if err := opt.set(uintptr(fd)); err != nil {
			return &OpenError{Call: "setsockopt(" + opt.name + ")", Name: s.Name(), Err: err}
		}
	}
	err := syscall.Bind(fd, s.sockaddr())
	if err == syscall.EADDRINUSE && isStaleSocket(s.Path) && os.Remove(s.Path) == nil {
		err = syscall.Bind(fd, s.sockaddr())
	}
	if err == nil {
		err = reserve(fd, s)
	}
	if err != nil {
		return &OpenError{Call: "bind", Name: s.Name(), Err: err}
	}
	if s.Path == "" {
		return nil
	}
	if err := os.Chmod(s.Path, 0o666); err != nil {
		return errors.Join(fmt.Errorf("chmod() %q failed: %w", s.Path, err), os.Remove(s.Path))
	}
	return nil
}

// isStaleSocket reports whether path is a Unix socket that no process has open, as left by a killed process. It probes
// with a datagram socket, which the owner does not notice: connect fails with a type mismatch if the path is bound,
// even if the owner is not accepting yet.
func isStaleSocket(path string) bool {
	if path == "" {
		return false
	}
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer syscall.Close(fd)
	if syscall.Connect(fd, &syscall.SockaddrUnix{Name: path}) != syscall.ECONNREFUSED {
		return false
	}
	info, err := os.Lstat(path) // other file types also give ECONNREFUSED
	return err == nil && info.Mode().Type() == os.ModeSocket
}

// reserve keeps other processes from binding the address of a socket that is not listening yet. Servers set
// SO_REUSEADDR because of connections left from an earlier process, and with it on both sides Linux lets any number of
// sockets bind one address until one listens (socket(7)). Clearing the option on ours blocks them, but only once a
// socket there has listened; until then Linux uses the options of the first bind(2). So the socket listens briefly.
// [configureAndListen] sets the option again for future connections.
func reserve(fd int, s *Spec) error {
	switch {
	case s.Path != "", s.UDP: // a second bind(2) fails anyway
	case s.Addr.Port() == 0: // an ephemeral port is not contested
	case s.Options.ReusePort: // meant to be shared, possibly with a listening socket
	default:
		return reservePort(fd)
	}
	return nil
}

func reservePort(fd int) error {
	if err := syscall.Listen(fd, 0); err != nil {
		return err
	}
	if err := syscall.Shutdown(fd, syscall.SHUT_RD); err != nil {
		return err
	}
	return syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 0)
}

// sockaddr returns the address in the form that system calls take.
func (s *Spec) sockaddr() syscall.Sockaddr {
	addr, port := s.Addr.Addr(), int(s.Addr.Port())
	switch {
	case s.Path != "":
		return &syscall.SockaddrUnix{Name: s.Path}
	case addr.Is4():
		return &syscall.SockaddrInet4{Port: port, Addr: addr.As4()}
	}
	return &syscall.SockaddrInet6{Port: port, Addr: addr.As16(), ZoneId: ZoneIndex(addr.Zone())}
}

// localAddr returns the address that a socket is bound to.
func localAddr(fd int) (net.Addr, error) {
	addr, err := syscall.Getsockname(fd)
	if err != nil {
		return nil, os.NewSyscallError("getsockname", err)
	}
	switch addr := addr.(type) {
	case *syscall.SockaddrInet4:
		return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.AddrFrom4(addr.Addr), uint16(addr.Port))), nil
	case *syscall.SockaddrInet6:
		ip := netip.AddrFrom16(addr.Addr)
		if addr.ZoneId != 0 {
			ip = ip.WithZone(ZoneName(int(addr.ZoneId)))
		}
		return net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, uint16(addr.Port))), nil
	case *syscall.SockaddrUnix:
		return &net.UnixAddr{Name: addr.Name, Net: "unix"}, nil
	}
	return nil, syscall.EAFNOSUPPORT
}

// ZoneIndex returns the interface index for an IPv6 zone given by name or number, or 0 if there is none.
func ZoneIndex(zone string) uint32 {
	if zone == "" {
		return 0
	}
	if i, err := net.InterfaceByName(zone); err == nil {
		return uint32(i.Index)
	}
	n, _ := strconv.ParseUint(zone, 10, 32) // with 0, bind(2) reports the error
	return uint32(n)
}
