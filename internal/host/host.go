// Package host is the boundary between weir and its machine. The control plane listens, dials, resolves, makes HTTP requests, runs
// hooks and uses its data directory only through a Host, so that a test can run whole nodes on simulated machines; see package
// nodetest. TestRepositoryRules lists the exceptions.
//
// The request path calls the kernel directly. It asks IsSimulated only when it opens a socket.
package host

import (
	"context"
	"net"
	"os"

	"github.com/weir-lb/weir/internal/hook"
)

// Machine is what a simulation replaces.
type Machine interface {
	// Listen is like net.Listen. Its connections implement syscall.Conn, as do the stream connections of Dial.
	Listen(network, address string) (net.Listener, error)
	// ListenPacket is like net.ListenPacket.
	ListenPacket(network, address string) (net.PacketConn, error)
	// Dial is like the DialContext method of options.
	Dial(ctx context.Context, options net.Dialer, network, address string) (net.Conn, error)
	// InterfaceAddrs is like net.InterfaceAddrs.
	InterfaceAddrs() ([]net.Addr, error)
	// Resolver returns the system's resolver.
	Resolver() *net.Resolver
	// RunHook is like the Run method of command.
	RunHook(ctx context.Context, command hook.Command) (output string, err error)
	// AccessDisk precedes each operation on a file. The operation waits for it, and fails with its error.
	AccessDisk(op DiskOp, path string) error
	// Sync is like the Sync method of f.
	Sync(f *os.File) error
	// FreeSpace returns the available bytes on the file system of dir.
	FreeSpace(dir string) (uint64, error)
	// BootID returns a text that changes with each start of the machine, or "" if it is unknown.
	BootID() string
	// Poll takes ownership of a non-blocking descriptor, on which goroutines can then wait.
	Poll(fd int, name string) Descriptor
}

// Host gives access to a Machine. The zero value is the real one.
type Host struct {
	simulated Machine
}

// Simulated returns the Host of a simulated machine.
func Simulated(m Machine) Host { return Host{simulated: m} }

// IsSimulated reports whether h replaces the real machine.
func (h Host) IsSimulated() bool { return h.simulated != nil }

// Machine returns the machine, for a caller that needs an optional interface of it.
func (h Host) Machine() Machine {
	if h.simulated == nil {
		return realMachine{}
	}
	return h.simulated
}

// RunHook runs an operator's program.
func (h Host) RunHook(ctx context.Context, command hook.Command) (output string, err error) {
	return h.Machine().RunHook(ctx, command)
}
