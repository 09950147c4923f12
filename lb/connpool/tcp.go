package connpool

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/wire"
)

// WrapConn wraps an established connection in a Conn that has no peer.
func WrapConn(to net.Conn) (*Conn, error) {
	c := &Conn{}
	return c, c.Stream.Init(to)
}

// dialTCP connects to an address without an IPv6 zone, subject to ctx and to f.ConnectTimeout. It returns
// system errors or ctx's error. It replaces net.Dialer, which queries both socket addresses and uses a goroutine to
// guard each wait: a loopback connection takes 110 µs of CPU time with net.Dialer, counting both ends, and 80 µs here.
// That saves a tenth on requests without keepalive and wherever each client needs its own connection.
func dialTCP(ctx context.Context, to netip.AddrPort, f *DialProfile, relay *wire.Relay) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	sa := sockaddrOf(to)
	fd, err := syscall.Socket(sa.family, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	c := listen.NewConn(fd, to)
	if f.BatchCloseSocketSet != nil && f.TLS == nil {
		setQuickACK(fd, false)
	}
	if relay != nil {
		err = relay.Connect(fd, f.ConnectTimeout, sa.connect)
	} else {
		err = connectAndWait(ctx, c, sa, f.ConnectTimeout)
		f.pacer.Checkpoint()
	}
	if err == nil {
		err = setNoDelay(fd)
	}
	if err == nil && sa.loopback && sa.isLocalAddrOf(fd) {
		err = syscall.ECONNREFUSED // the socket connected to itself, which means that nothing listens on the port
	}
	if err != nil {
		_ = c.Close() // ignore the Close error; the connect error is more useful
		return nil, err
	}
	return c, nil
}

// connectAndWait connects and waits for completion. The connect often succeeds immediately, and then no cancellation
// needs to be set up.
func connectAndWait(ctx context.Context, c *listen.Conn, sa *sockaddr, timeout time.Duration) error {
	if err := sa.connect(int(c.Descriptor())); err != syscall.EINPROGRESS {
		return err
	}
	if timeout > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var state error
	var stop func() bool // unregisters the ctx callback
	waitErr := raw.Write(func(fd uintptr) bool {
		state = sa.connect(int(fd))
		if state != syscall.EINPROGRESS {
			return true
		}
		if stop == nil {
			stop = context.AfterFunc(ctx, func() { _ = c.SetWriteDeadline(time.Unix(1, 0)) }) // fails only on a closed connection
		}
		return false
	})
	if stop != nil && !stop() { // ctx is done, even if the socket was ready first
		return ctx.Err()
	}
	return cmp.Or(waitErr, state)
}
