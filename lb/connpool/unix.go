package connpool

import (
	"net"
	"net/netip"
	"syscall"

	"github.com/weir-lb/weir/lb/listen"
)

// dialUnix connects to a Unix socket. That never waits: if the listener's backlog is full, it fails with EAGAIN.
func dialUnix(path string) (net.Conn, error) {
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	c := listen.NewConn(fd, netip.AddrPort{})
	if err := syscall.Connect(fd, &syscall.SockaddrUnix{Name: path}); err != nil {
		_ = c.Close() // ignore the Close error; the connect error is more useful
		return nil, err
	}
	return c, nil
}
