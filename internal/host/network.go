package host

import (
	"context"
	"io"
	"net"
	"syscall"
	"time"
)

// Listen is like net.Listen.
func (h Host) Listen(network, address string) (net.Listener, error) {
	return h.Machine().Listen(network, address)
}

// ListenPacket is like net.ListenPacket.
func (h Host) ListenPacket(network, address string) (net.PacketConn, error) {
	return h.Machine().ListenPacket(network, address)
}

// DialFunc opens a connection.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Dial opens a connection with the default options.
func (h Host) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return h.Machine().Dial(ctx, net.Dialer{}, network, address)
}

// Dialer returns a function that opens connections with the options.
func (h Host) Dialer(options net.Dialer) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		return h.Machine().Dial(ctx, options, network, address)
	}
}

// InterfaceAddrs is like net.InterfaceAddrs.
func (h Host) InterfaceAddrs() ([]net.Addr, error) { return h.Machine().InterfaceAddrs() }

// Resolver returns the system's resolver.
func (h Host) Resolver() *net.Resolver { return h.Machine().Resolver() }

// Descriptor is a file descriptor on which goroutines can wait. On the real machine it is an *os.File.
type Descriptor interface {
	io.Closer
	syscall.Conn
	SetReadDeadline(time.Time) error
}

// Poll takes ownership of a non-blocking descriptor. A wait in Go's own poller would stop the clock of a simulation.
func (h Host) Poll(fd int, name string) Descriptor { return h.Machine().Poll(fd, name) }
