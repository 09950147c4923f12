package simhost

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/testing/simlan"
)

// The range of the ports that a machine chooses by itself.
const (
	firstEphemeralPort = 32768
	numEphemeralPorts  = 28000
)

// Machine is a simulated computer.
type Machine struct {
	Addr netip.Addr
	// NameServer is the address and port that the system's resolver asks. Set it before a process resolves a name.
	NameServer string
	// BytesSent counts what the processes have written to sockets, whether or not it has arrived.
	BytesSent atomic.Int64

	network *Network
	nic     *simlan.NIC
	faults  faultList
	hooks   sync.Map // Program by path

	pageCache      atomic.Pointer[PageCache] // nil if the disk loses nothing
	carrierFaults  atomic.Int32
	probesReceived atomic.Int32
	numReboots     atomic.Int32

	// Network.mu guards these fields.
	processes     []*Process
	tcpPorts      portTable[*listener]
	udpPorts      portTable[*packetConn]
	unixListeners map[uint64]*listener // by inode
	accepted      []*endpoint          // the connections to virtual IPs, also some that have ended
	numPortsUsed  int
}

func newMachine(n *Network, addr netip.Addr) *Machine {
	m := &Machine{
		Addr:          addr,
		NameServer:    "127.0.0.1:53",
		network:       n,
		nic:           n.lan.Attach(netip.PrefixFrom(addr, n.subnet.Bits())),
		tcpPorts:      portTable[*listener]{},
		udpPorts:      portTable[*packetConn]{},
		unixListeners: map[uint64]*listener{},
	}
	m.nic.SetTCPStack(tcpStack{machine: m})
	return m
}

// Hook stands for an operator's program. It must return when ctx is done.
type Hook func(ctx context.Context, args []string) (output string, err error)

// InstallHook makes a function the program at path.
func (m *Machine) InstallHook(path string, run Hook) {
	m.InstallProgram(path, func(ctx context.Context, command hook.Command) (string, error) { return run(ctx, command.Args) })
}

// Program is a Hook that also sees its standard input and its environment.
type Program func(ctx context.Context, command hook.Command) (output string, err error)

// InstallProgram is like InstallHook.
func (m *Machine) InstallProgram(path string, run Program) { m.hooks.Store(path, run) }

// ChangeBootID tells later processes that the machine has started again.
func (m *Machine) ChangeBootID() { m.numReboots.Add(1) }

// Unplug removes all network cables.
func (m *Machine) Unplug() (repair func()) {
	restoreCarrier := m.DropCarrier()
	reconnect := m.Inject(Fault{Calls: Traffic, Hang: true})
	return func() {
		reconnect()
		restoreCarrier()
	}
}

// DropCarrier takes down the link of the interface for virtual IPs. That stops only ARP, as if other traffic had a second interface.
func (m *Machine) DropCarrier() (repair func()) {
	m.carrierFaults.Add(1)
	m.nic.SetCarrier(false)
	return sync.OnceFunc(func() { m.nic.SetCarrier(m.carrierFaults.Add(-1) == 0) })
}

func (m *Machine) hasAddr(addr netip.Addr) bool {
	return addr == m.Addr || addr.IsLoopback() || slices.Contains(m.nic.Addrs(), addr)
}

func (m *Machine) killAll() {
	m.network.mu.Lock()
	processes := m.processes
	m.network.mu.Unlock()
	for _, p := range processes {
		p.Kill()
	}
}

// withPort replaces the port 0 with an ephemeral one. The caller holds Network.mu.
func (m *Machine) withPort(addr netip.AddrPort) netip.AddrPort {
	if addr.Port() != 0 {
		return addr
	}
	m.numPortsUsed++
	return netip.AddrPortFrom(addr.Addr(), uint16(firstEphemeralPort+m.numPortsUsed%numEphemeralPorts))
}

// portTable holds the bound sockets of one protocol.
type portTable[T any] map[netip.AddrPort]T

func (t portTable[T]) bind(addr netip.AddrPort, socket T) error {
	for bound := range t {
		hasWildcard := bound.Addr().IsUnspecified() || addr.Addr().IsUnspecified()
		if bound == addr || (hasWildcard && bound.Port() == addr.Port()) {
			return syscall.EADDRINUSE
		}
	}
	t[addr] = socket
	return nil
}

// find returns the socket that receives the packets for an address, or the zero value.
func (t portTable[T]) find(addr netip.AddrPort) T {
	if socket, ok := t[addr]; ok {
		return socket
	}
	return t[netip.AddrPortFrom(netip.IPv4Unspecified(), addr.Port())]
}
