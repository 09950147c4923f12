package listen

import (
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/host"
)

// simulatedListener is a stream socket of a simulated machine. It has no descriptor, and thus no socket options.
type simulatedListener struct {
	host     host.Host
	network  string
	addr     net.Addr
	listener net.Listener // nil until listen is called
}

// bindSimulated checks that a simulated machine can listen on an address.
func bindSimulated(h host.Host, spec *AddressSpec) (boundSocket, error) {
	address := spec.UnixPath
	if address == "" {
		address = spec.Addr.String()
	}
	l, err := h.Listen(spec.network(), address)
	if err != nil {
		return nil, &OpenError{Syscall: "bind", Address: spec.Name(), Err: err}
	}
	return &simulatedListener{host: h, network: spec.network(), addr: l.Addr()}, l.Close()
}

// listen implements boundSocket.
func (l *simulatedListener) listen(*AddressSpec, func(error)) (err error) {
	if l.listener == nil {
		l.listener, err = l.host.Listen(l.network, l.addr.String())
	}
	return err
}

// accept waits for a connection and passes it to handle.
func (l *simulatedListener) accept(socket *Socket, handle func(net.Conn, *Socket)) error {
	if l.listener == nil {
		return net.ErrClosed
	}
	conn, err := l.listener.Accept()
	if err == nil {
		handle(conn, socket)
	}
	return err
}

// SetDeadline sets the deadline for accept.
func (l *simulatedListener) SetDeadline(t time.Time) error {
	if l.listener == nil {
		return nil
	}
	return l.listener.(interface{ SetDeadline(time.Time) error }).SetDeadline(t)
}

// Addr implements boundSocket.
func (l *simulatedListener) Addr() net.Addr { return l.addr }

// SyscallConn implements boundSocket.
func (l *simulatedListener) SyscallConn() (syscall.RawConn, error) { return nil, errors.ErrUnsupported }

// File implements boundSocket.
func (l *simulatedListener) File() (*os.File, error) { return nil, errors.ErrUnsupported }

// Close implements boundSocket.
func (l *simulatedListener) Close() error {
	if l.listener == nil {
		return nil
	}
	return l.listener.Close()
}
