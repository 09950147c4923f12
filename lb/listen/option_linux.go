package listen

import (
	"errors"
	"syscall"
	"time"
)

// Linux socket options that package syscall does not define.
const (
	soReusePort = 15 // SO_REUSEPORT
	tcpFastOpen = 23 // TCP_FASTOPEN
)

// sockopt is one integer socket option to set.
type sockopt struct {
	name          string
	level, option int
	value         int
}

// reuseAddr allows binding an address that connections of an earlier process still use.
var reuseAddr = sockopt{"SO_REUSEADDR", syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1}

// beforeBind lists the options that decide whether and how an address can be bound.
func (o *Options) beforeBind(network string) []sockopt {
	var list []sockopt
	if network != "udp4" && network != "udp6" { // with UDP it would let two processes bind the address
		list = append(list, reuseAddr)
	}
	if network == "tcp6" || network == "udp6" {
		list = append(list, sockopt{"IPV6_V6ONLY", syscall.IPPROTO_IPV6, syscall.IPV6_V6ONLY, boolToInt(!o.DualStack)})
	}
	if o.ReusePort && network != "unix" {
		list = append(list, sockopt{"SO_REUSEPORT", syscall.SOL_SOCKET, soReusePort, 1})
	}
	if o.FreeBind && network != "unix" { // the IPv4 option also applies to IPv6
		list = append(list, sockopt{"IP_FREEBIND", syscall.IPPROTO_IP, syscall.IP_FREEBIND, 1})
	}
	return list
}

// tunable lists the options that may change while a socket is open and whose failure is not fatal. Accepted connections
// inherit all of them.
func (o *Options) tunable(network string) []sockopt {
	var list []sockopt
	if o.RcvBuf > 0 {
		list = append(list, sockopt{"SO_RCVBUF", syscall.SOL_SOCKET, syscall.SO_RCVBUF, o.RcvBuf})
	}
	if o.SndBuf > 0 {
		list = append(list, sockopt{"SO_SNDBUF", syscall.SOL_SOCKET, syscall.SO_SNDBUF, o.SndBuf})
	}
	switch network {
	case "udp4", "udp6":
		return list
	case "unix":
		return append(list, reuseAddr)
	}
	list = append(list, reuseAddr, sockopt{"TCP_NODELAY", syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1})
	list = append(list, o.KeepAlive.sockopts()...)
	list = append(list, sockopt{"TCP_DEFER_ACCEPT", syscall.IPPROTO_TCP, syscall.TCP_DEFER_ACCEPT, seconds(o.Deferred)})
	if o.FastOpen > 0 {
		list = append(list, sockopt{"TCP_FASTOPEN", syscall.IPPROTO_TCP, tcpFastOpen, o.FastOpen})
	}
	return list
}

func (k *KeepAlive) sockopts() []sockopt {
	if k.Mode == KeepAliveDefault {
		return nil
	}
	list := []sockopt{{"SO_KEEPALIVE", syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, boolToInt(k.Mode == KeepAliveOn)}}
	if k.Mode == KeepAliveOff {
		return list
	}
	if k.Idle > 0 {
		list = append(list, sockopt{"TCP_KEEPIDLE", syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, seconds(k.Idle)})
	}
	if k.Interval > 0 {
		list = append(list, sockopt{"TCP_KEEPINTVL", syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, seconds(k.Interval)})
	}
	if k.Count > 0 {
		list = append(list, sockopt{"TCP_KEEPCNT", syscall.IPPROTO_TCP, syscall.TCP_KEEPCNT, k.Count})
	}
	return list
}

func (s *sockopt) set(fd uintptr) error {
	return syscall.SetsockoptInt(int(fd), s.level, s.option, s.value)
}

// configureAndListen sets the tunable options of a bound socket, reports those that fail, and calls listen(2). On a
// socket that already listens, that call only updates the backlog.
func configureAndListen(ln descriptor, spec *Spec, report func(error)) error {
	raw, err := ln.SyscallConn()
	if err != nil {
		return err
	}
	var callErr error
	err = raw.Control(func(fd uintptr) {
		for _, opt := range spec.Options.tunable(spec.network()) {
			if err := opt.set(fd); err != nil {
				report(&OptionError{Option: opt.name, Name: spec.Name(), Err: err})
			}
		}
		if spec.UDP {
			return
		}
		if err := syscall.Listen(int(fd), spec.Options.backlog()); err != nil {
			callErr = &OpenError{Call: "listen", Name: spec.Name(), Err: err}
		}
	})
	return errors.Join(err, callErr)
}

// setReusePort sets or clears SO_REUSEPORT on an open socket.
func setReusePort(ln descriptor, on bool) error {
	raw, err := ln.SyscallConn()
	if err != nil {
		return err
	}
	var set error
	opt := sockopt{"SO_REUSEPORT", syscall.SOL_SOCKET, soReusePort, boolToInt(on)}
	if err := raw.Control(func(fd uintptr) { set = opt.set(fd) }); err != nil {
		return err
	}
	return set
}

func reusesPort(ln descriptor) (bool, error) {
	value, err := getOption(ln, syscall.SOL_SOCKET, soReusePort)
	return value != 0, err
}

func getOption(ln descriptor, level, option int) (value int, err error) {
	raw, err := ln.SyscallConn()
	if err != nil {
		return 0, err
	}
	callErr := raw.Control(func(fd uintptr) { value, err = syscall.GetsockoptInt(int(fd), level, option) })
	return value, errors.Join(callErr, err)
}

func boolToInt(on bool) int {
	if on {
		return 1
	}
	return 0
}

// seconds rounds a duration up, so that a small one does not become "off".
func seconds(d time.Duration) int { return int((d + time.Second - 1) / time.Second) }
