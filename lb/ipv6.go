package lb

import (
	"errors"
	"net/netip"
	"slices"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
)

// skipsListen reports whether l is the IPv6 wildcard on a host without IPv6, in a server that also listens on the IPv4 wildcard at that
// port. Default configurations have both lines, and must start on any host. The first call for a line logs a warning.
func (c *compiler) skipsListen(s *config.Server, l *config.Listen) bool {
	ipv4 := netip.AddrPortFrom(netip.IPv4Unspecified(), l.Addr.Port())
	if l.Addr.Addr() != netip.IPv6Unspecified() ||
		!slices.ContainsFunc(s.Listens, func(other config.Listen) bool { return other.Addr == ipv4 && other.UDP == l.UDP }) || !c.lacksIPv6() {
		return false
	}
	if !c.warned[l.Pos] {
		c.warned[l.Pos] = true
		c.b.options.Log.Logf(errorlog.Warn, 0, `"listen %s" is ignored, since this host has no IPv6 in %s`, l.Text, l.Pos)
	}
	return true
}

// lacksIPv6 reports whether the kernel refuses IPv6 sockets.
func lacksIPv6() bool {
	fd, err := syscall.Socket(syscall.AF_INET6, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err == nil {
		_ = syscall.Close(fd) // it was never used
	}
	return errors.Is(err, syscall.EAFNOSUPPORT)
}
