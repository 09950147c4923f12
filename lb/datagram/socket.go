package datagram

import (
	"errors"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/lb/listen"
)

// Dial opens the upstream socket of a flow for a caller that exchanges the datagrams itself.
func Dial(f *Flow) (*os.File, error) {
	fd, err := dial(f)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "upstream socket"), nil
}

// dial creates and connects a flow's upstream socket.
func dial(f *Flow) (fd int, err error) {
	family, to := sockaddr(f.ServerAddr)
	if f.UnixPath != "" {
		family = unix.AF_UNIX
		to = &unix.SockaddrUnix{Name: f.UnixPath}
	}
	fd, err = unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, os.NewSyscallError("socket", err)
	}
	if f.UnixPath != "" { // an unbound Unix datagram socket cannot receive responses, so let the kernel assign it an address
		err = os.NewSyscallError("bind", unix.Bind(fd, &unix.SockaddrUnix{}))
	} else if f.SourceAddr.IsValid() {
		err = bind(fd, family, f)
	}
	if err == nil {
		err = os.NewSyscallError("connect", unix.Connect(fd, to))
	}
	if err != nil {
		return -1, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

func bind(fd, family int, f *Flow) error {
	if f.Transparent {
		level := unix.IPPROTO_IP
		option := unix.IP_TRANSPARENT
		if family == unix.AF_INET6 {
			level = unix.IPPROTO_IPV6
			option = unix.IPV6_TRANSPARENT
		}
		if err := unix.SetsockoptInt(fd, level, option, 1); err != nil {
			return os.NewSyscallError("setsockopt(IP_TRANSPARENT)", err)
		}
	}
	if f.SourceAddr.Port() != 0 { // set SO_REUSEADDR, so that flows to different servers can share this source port
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
			return os.NewSyscallError("setsockopt(SO_REUSEADDR)", err)
		}
	}
	_, from := sockaddr(f.SourceAddr)
	return os.NewSyscallError("bind", unix.Bind(fd, from))
}

func sockaddr(a netip.AddrPort) (family int, sa unix.Sockaddr) {
	if addr := a.Addr().Unmap(); addr.Is4() {
		return unix.AF_INET, &unix.SockaddrInet4{Port: int(a.Port()), Addr: addr.As4()}
	}
	return unix.AF_INET6, &unix.SockaddrInet6{Port: int(a.Port()), Addr: a.Addr().As16(), ZoneId: listen.IPv6ZoneIndex(a.Addr().Zone())}
}
