package matrix

import (
	"net"
	"net/netip"

	"github.com/weir-lb/weir/internal/host"
)

// The names of the backends, for the option BACKEND.
const (
	inSimulation = "simulation"
	onProcesses  = "processes"
)

// backend provides the machines of one cluster: a *simulatedBackend or a *processBackend.
type backend interface {
	dir() string // it has a directory for each machine
	clients() computer
	addComputer(name string) computer
	// machines returns those of the members and then a spare one. It is called once.
	machines(nameServer netip.Addr) []machine
	awaitFormed()
}

// computer is a host for the clients and services that run in the test itself.
type computer struct {
	ip           netip.Addr
	dial         host.DialFunc
	listen       func(network, address string) (net.Listener, error)
	listenPacket func(network, address string) (net.PacketConn, error)
}

// machine is a host for weir.
type machine interface {
	Path(name string) string
	Log() string
	Launch()
	Quit()
	Kill()
	IsRunning() bool

	identity() (name string, clusterAddr netip.AddrPort)
	configure(mainConf, clusterLines, http string)
	// run runs a weir command. The exit code is -1 if it is still running after commandTimeout.
	run(args []string) (exitCode int, output string)
	shell() host.Host // for the control socket
	cloudHook() (path string)

	disk() disk
	dropIncoming(port uint16) (repair func())
	dropOutgoing(port uint16) (repair func())
	cutOff() (repair func()) // from all other machines, but not from computers
}

// disk holds a data directory.
type disk interface {
	Fill() (repair func())
	MakeReadOnly() (repair func())
	Hang() (repair func())
}
