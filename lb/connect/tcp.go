package connect

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/wire"
)

// Adopt makes a Conn, of no peer, of one that is connected.
func Adopt(to net.Conn) (*Conn, error) {
	c := &Conn{}
	return c, c.Stream.Init(to)
}

// dialTCP connects to an address without a zone before ctx ends, and within a
// time, if that is not 0. Errors are those of the system, or that of ctx. It
// stands for net.Dialer where an address is all that matters. That asks for both
// addresses and guards each wait by a goroutine: 110 µs of processor time for a
// connection on loopback, both ends counted, where this takes 80. Requests to
// peers that keep none cost a tenth less for it, and so does whatever needs one
// for each client.
func dialTCP(ctx context.Context, to netip.AddrPort, within time.Duration, relay *wire.Relay) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	sa := sockaddrOf(to)
	fd, err := syscall.Socket(sa.family, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	c := listen.NewConn(fd, to)
	if relay != nil {
		err = relay.Connect(fd, within, sa.connect)
	} else {
		err = await(ctx, c, sa, within)
	}
	if err == nil {
		err = setNoDelay(fd)
	}
	if err == nil && sa.loopback && sa.isOf(fd) {
		err = syscall.ECONNREFUSED // nobody listens: by chance it has connected to itself
	}
	if err != nil {
		_ = c.Close() // the first error tells more
		return nil, err
	}
	return c, nil
}

// await connects, and waits until the connection is there. Often it is at once,
// and then there is nothing to guard.
func await(ctx context.Context, c *listen.Conn, sa *sockaddr, within time.Duration) error {
	if err := sa.connect(int(c.Descriptor())); err != syscall.EINPROGRESS {
		return err
	}
	if within > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, within)
		defer cancel()
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var state error
	var end func() bool // of the guard
	waiting := raw.Write(func(fd uintptr) bool {
		if state = sa.connect(int(fd)); state != syscall.EINPROGRESS {
			return true
		}
		if end == nil {
			end = context.AfterFunc(ctx, func() { _ = c.SetWriteDeadline(time.Unix(1, 0)) }) // fails only on a closed connection
		}
		return false
	})
	if end != nil && !end() { // time is over, even if the socket came first
		return ctx.Err()
	}
	if waiting != nil {
		return waiting
	}
	return state
}
