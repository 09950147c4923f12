package matrix

import (
	"net"
	"net/netip"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
)

// simulatedBackend runs the nodes in the test's process, on fake time.
type simulatedBackend struct{ *nodetest.Cluster }

func (b *simulatedBackend) dir() string       { return b.Dir }
func (b *simulatedBackend) clients() computer { return b.addComputer("clients") }
func (b *simulatedBackend) awaitFormed()      { b.AwaitFormed() }

func (b *simulatedBackend) addComputer(string) computer {
	m := b.Network.AddMachine()
	h := m.NewProcess().Host()
	return computer{ip: m.Addr, dial: h.Dial, listen: h.Listen, listenPacket: h.ListenPacket}
}

func (b *simulatedBackend) machines(nameServer netip.Addr) (list []machine) {
	b.AddNode()
	for _, n := range b.Nodes {
		n.NameServer = net.JoinHostPort(nameServer.String(), "53")
		list = append(list, &simulatedMachine{Node: n, cluster: b.Cluster})
	}
	return list
}

type simulatedMachine struct {
	*nodetest.Node
	cluster *nodetest.Cluster
}

func (m *simulatedMachine) identity() (string, netip.AddrPort) { return m.Name, m.ClusterAddr() }
func (m *simulatedMachine) run(args []string) (int, string) {
	return m.RunWithin(commandTimeout, args...)
}
func (m *simulatedMachine) shell() host.Host  { return m.Shell }
func (m *simulatedMachine) cloudHook() string { return m.CloudHook() }
func (m *simulatedMachine) disk() disk        { return m.Disk }
func (m *simulatedMachine) cutOff() func()    { return m.cluster.Partition(m.Node) }

func (m *simulatedMachine) configure(mainConf, clusterLines, http string) {
	m.MainConf = mainConf
	m.ClusterLines = clusterLines
	m.HTTP = http
	m.WriteConf()
}

func (m *simulatedMachine) dropIncoming(port uint16) func() {
	return m.Inject(simhost.Fault{Calls: simhost.Receive, Port: port, Hang: true})
}

func (m *simulatedMachine) dropOutgoing(port uint16) func() {
	return m.Inject(simhost.Fault{Calls: simhost.Send, Port: port, Hang: true})
}
