package connect

import (
	"cmp"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// setBindOptions prepares a TCP socket for binding to f.Bind, with the options that nginx sets.
func (f *Profile) setBindOptions(network, _ string, c syscall.RawConn) error {
	var failed error
	err := c.Control(func(fd uintptr) {
		// Without this option, bind() reserves a port for all destinations; with it, connect() picks one per destination.
		level, option := unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT
		if f.Bind.Port() != 0 {
			level, option = unix.SOL_SOCKET, unix.SO_REUSEADDR
		}
		_ = unix.SetsockoptInt(int(fd), level, option, 1) // old kernels work without it
		if !f.Transparent {
			return
		}
		level, option = unix.IPPROTO_IP, unix.IP_TRANSPARENT // needs CAP_NET_RAW or CAP_NET_ADMIN
		if strings.HasSuffix(network, "6") {
			level, option = unix.IPPROTO_IPV6, unix.IPV6_TRANSPARENT
		}
		failed = unix.SetsockoptInt(int(fd), level, option, 1)
	})
	return cmp.Or(err, failed)
}
