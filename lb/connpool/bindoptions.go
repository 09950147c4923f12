package connpool

import (
	"cmp"
	"strings"
	"syscall"
)

// Options of ip(7) and ipv6(7) that package syscall lacks.
const (
	optionBindAddressNoPort = 24
	optionIPv6Transparent   = 75
)

// setBindOptions prepares a TCP socket for binding to f.Bind, with the options that nginx sets.
func (f *DialProfile) setBindOptions(network, _ string, c syscall.RawConn) error {
	var sockErr error
	err := c.Control(func(fd uintptr) {
		// Without IP_BIND_ADDRESS_NO_PORT, bind() reserves a port for all destinations; with it, connect() picks one
		// per destination.
		level := syscall.IPPROTO_IP
		option := optionBindAddressNoPort
		if f.BindAddr.Port() != 0 {
			level = syscall.SOL_SOCKET
			option = syscall.SO_REUSEADDR
		}
		_ = syscall.SetsockoptInt(int(fd), level, option, 1) // ignore errors: old kernels lack the option and work without it
		if !f.Transparent {
			return
		}
		// Needs CAP_NET_RAW or CAP_NET_ADMIN.
		level = syscall.IPPROTO_IP
		option = syscall.IP_TRANSPARENT
		if strings.HasSuffix(network, "6") {
			level = syscall.IPPROTO_IPV6
			option = optionIPv6Transparent
		}
		sockErr = syscall.SetsockoptInt(int(fd), level, option, 1)
	})
	return cmp.Or(err, sockErr)
}
