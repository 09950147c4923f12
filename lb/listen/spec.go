package listen

import (
	"net/netip"
	"time"
)

// DefaultBacklog is the default length of the accept queue, as in nginx on Linux.
const DefaultBacklog = 511

// Spec describes one address on which virtual servers listen.
type Spec struct {
	// Addr is the IP address and port. It is left zero for a unix socket. "*:80" is written 0.0.0.0:80.
	Addr netip.AddrPort
	// Path is the file name of a unix socket, or empty.
	Path string
	// UDP selects a datagram socket; see [Config.ServeUDP].
	UDP bool
	// Bind requests a separate socket even if a wildcard address has the same port. Linux rejects that combination, so
	// Open then fails, as nginx does. Set it for every address that has socket options in the configuration.
	Bind bool
	// Early exempts the address from [Set.DelayListen].
	Early bool
	// NoDefer dispatches connections without waiting for data, for protocols in which the server speaks first.
	NoDefer bool
	// Options are the socket options of the address.
	Options Options
}

// Options are the options of a listening socket. The zero value holds nginx's defaults.
type Options struct {
	Backlog   int           // length of the accept queue; 0 is DefaultBacklog
	ReusePort bool          // one socket per CPU, balanced by the kernel
	DualStack bool          // an IPv6 wildcard also accepts IPv4 (ipv6only=off)
	KeepAlive KeepAlive     // TCP keepalive of accepted connections
	Deferred  time.Duration // TCP_DEFER_ACCEPT timeout; 0 is off
	FastOpen  int           // length of the TCP Fast Open queue; 0 is off
	RcvBuf    int           // SO_RCVBUF in bytes; 0 is the system default
	SndBuf    int           // SO_SNDBUF in bytes; 0 is the system default
	Multipath bool          // Multipath TCP
	FreeBind  bool          // IP_FREEBIND: the address need not be local yet
}

// KeepAlive is the so_keepalive parameter of a listening socket.
type KeepAlive struct {
	Mode     KeepAliveMode
	Idle     time.Duration // idle time before the first probe; 0 is the system default
	Interval time.Duration // time between probes; 0 is the system default
	Count    int           // unanswered probes before the connection is dropped; 0 is the system default
}

// KeepAliveMode selects whether accepted connections use TCP keepalive.
type KeepAliveMode uint8

// TCP keepalive modes. The default keeps the system's setting, which is off on Linux.
const (
	KeepAliveDefault KeepAliveMode = iota
	KeepAliveOn
	KeepAliveOff
)

// Name returns the address as nginx prints it: "0.0.0.0:80", "[::1]:80" or "unix:/run/weir.sock".
func (s *Spec) Name() string {
	if s.Path != "" {
		return "unix:" + s.Path
	}
	return s.Addr.String()
}

// Key identifies a socket: specs with equal keys share one. It is Name, with " udp" appended for UDP.
func (s *Spec) Key() string {
	if s.UDP {
		return s.Name() + " udp"
	}
	return s.Name()
}

// network returns the network name used by package net, such as "tcp4".
func (s *Spec) network() string {
	switch {
	case s.Path != "":
		return "unix"
	case s.UDP && s.Addr.Addr().Is4():
		return "udp4"
	case s.UDP:
		return "udp6"
	case s.Addr.Addr().Is4():
		return "tcp4"
	default:
		return "tcp6"
	}
}

func (s *Spec) wildcard() bool { return s.Path == "" && s.Addr.Addr().IsUnspecified() }

func (o *Options) backlog() int {
	if o.Backlog == 0 {
		return DefaultBacklog
	}
	return o.Backlog
}
