package simhost

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"syscall"

	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/failover/netif"
)

// errKilled is the error of all calls of a killed process.
const errKilled = syscall.EIO

// Process is the access of one program to a machine. It implements host.Machine.
type Process struct {
	machine    *Machine
	network    *Network
	resolver   *net.Resolver
	kernel     netif.Kernel
	killKernel func()
	alive      context.Context
	markKilled context.CancelCauseFunc
	sockets    map[ownedSocket]bool // guarded by Network.mu
}

// ownedSocket is a socket that the end of its process closes.
type ownedSocket interface {
	// release closes the socket and removes it from its process. The caller holds Network.mu.
	release()
}

// NewProcess returns the access of a new program.
func (m *Machine) NewProcess() *Process {
	p := &Process{machine: m, network: m.network, sockets: map[ownedSocket]bool{}}
	p.alive, p.markKilled = context.WithCancelCause(context.Background())
	p.kernel, p.killKernel = m.nic.Open()
	p.resolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return p.Dial(ctx, net.Dialer{}, network, m.NameServer)
	}}
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	m.processes = append(m.processes, p)
	return p
}

// Host returns the value that weir's components take.
func (p *Process) Host() host.Host { return host.Simulated(p) }

// Kill closes the sockets of the process, and makes all of its calls fail, including those that hang. Its goroutines keep running,
// but can no longer affect the network or the disk.
func (p *Process) Kill() {
	p.markKilled(errKilled)
	p.killKernel()
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	for socket := range p.sockets {
		socket.release()
	}
}

// adopt adds a new socket to the process. The caller holds Network.mu.
func (p *Process) adopt(socket ownedSocket) {
	p.sockets[socket] = true
	if p.alive.Err() != nil {
		socket.release()
	}
}

// close implements the Close method of a socket.
func (p *Process) close(socket ownedSocket) error {
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	if !p.sockets[socket] {
		return net.ErrClosed
	}
	socket.release()
	return nil
}

// untilKilled returns a context that also ends with the process.
func (p *Process) untilKilled(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	if p.alive.Err() != nil {
		cancel(errKilled)
	}
	stop := context.AfterFunc(p.alive, func() { cancel(errKilled) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// InterfaceAddrs implements host.Machine.
func (p *Process) InterfaceAddrs() ([]net.Addr, error) {
	addrs := []net.Addr{
		&net.IPNet{IP: net.IPv4(127, 0, 0, 1), Mask: net.CIDRMask(8, 32)},
		&net.IPNet{IP: p.machine.Addr.AsSlice(), Mask: net.CIDRMask(p.network.subnet.Bits(), 32)},
	}
	for _, added := range p.machine.nic.Addrs() {
		addrs = append(addrs, &net.IPNet{IP: added.AsSlice(), Mask: net.CIDRMask(32, 32)})
	}
	return addrs, nil
}

// Interfaces returns the network interfaces, for virtual IPs.
func (p *Process) Interfaces() netif.Kernel { return p.kernel }

// Resolver implements host.Machine. Package net still takes /etc/hosts, its timeouts and its search domains from the real machine.
func (p *Process) Resolver() *net.Resolver { return p.resolver }

// RunHook implements host.Machine.
func (p *Process) RunHook(ctx context.Context, command hook.Command) (string, error) {
	ctx, stop := p.untilKilled(ctx)
	defer stop()
	ctx, cancel := context.WithTimeoutCause(ctx, command.Timeout, fmt.Errorf("killed after %v", command.Timeout))
	defer cancel()
	if err := p.machine.faults.apply(ctx, call{kind: RunHook, path: command.Path}); err != nil {
		return "", err
	}
	run, ok := p.machine.hooks.Load(command.Path)
	if !ok {
		return "", &fs.PathError{Op: "fork/exec", Path: command.Path, Err: syscall.ENOENT}
	}
	return run.(Program)(ctx, command)
}

// AccessDisk implements host.Machine.
func (p *Process) AccessDisk(op host.DiskOp, path string) error {
	kinds := [...]Calls{host.DiskRead: DiskRead, host.DiskWrite: DiskWrite, host.DiskChange: DiskChange}
	if err := p.machine.faults.apply(p.alive, call{kind: kinds[op], path: path}); err != nil {
		return err
	}
	p.machine.pageCache.Load().writeBackIfDue()
	return nil
}

// Sync implements host.Machine.
func (p *Process) Sync(f *os.File) error {
	p.machine.pageCache.Load().sync(f)
	return f.Sync()
}

// BootID implements host.Machine.
func (p *Process) BootID() string { return fmt.Sprint(p.machine.numReboots.Load()) }

// FreeSpace implements host.Machine.
func (p *Process) FreeSpace(dir string) (uint64, error) {
	if p.machine.faults.effectOn(call{kind: DiskWrite, path: dir}).err == syscall.ENOSPC {
		return 0, nil
	}
	return 100 << 30, nil
}

// Poll implements host.Machine.
func (p *Process) Poll(fd int, _ string) host.Descriptor { return p.network.poller.add(fd) }
