package matrix

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// processBackend runs the nodes as processes in network namespaces.
type processBackend struct {
	*harness.Cluster
	router *harness.Router
	all    []*processMachine
}

// newProcessBackend prepares the machines that a cell's condition needs.
func newProcessBackend(t *testing.T, first cell) *processBackend {
	b := &processBackend{Cluster: harness.NewClusterIn(t, network.New(t, subnet), first.numNodes())}
	b.router = b.NewRouter(routedPrefix)
	for i, n := range b.Nodes {
		m := b.addMachine(n)
		if first.condition.ownDisk {
			m.ownDisk = harness.MountDisk(t, n.Path("data"))
		}
		if first.condition.startsWithRelease && (i == 0 || first.scope() == onAll) {
			m.binary = testbuild.LastReleaseWeir(t)
		}
	}
	b.addMachine(b.NewNode(9))
	return b
}

func (b *processBackend) addMachine(n *harness.Node) *processMachine {
	m := &processMachine{Node: n, backend: b, binary: b.Binary}
	b.all = append(b.all, m)
	return m
}

func (b *processBackend) dir() string                      { return b.Dir }
func (b *processBackend) clients() computer                { return computerIn(b.Clients) }
func (b *processBackend) addComputer(name string) computer { return computerIn(b.AddHost(name)) }
func (b *processBackend) awaitFormed()                     { b.AwaitFormed() }

func computerIn(h *network.Host) computer {
	listenPacket := func(network, address string) (udp net.PacketConn, err error) {
		err = h.InNamespace(func() (err error) {
			udp, err = net.ListenPacket(network, address)
			return err
		})
		return udp, err
	}
	return computer{ip: h.Addr, dial: h.Dial, listen: h.Listen, listenPacket: listenPacket}
}

func (b *processBackend) machines(nameServer netip.Addr) (list []machine) {
	for _, m := range b.all {
		m.Host.UseNameServer(nameServer)
		list = append(list, m)
	}
	return list
}

type processMachine struct {
	*harness.Node
	backend *processBackend
	binary  string        // of its process and its commands
	ownDisk *harness.Disk // nil unless the condition needs it
}

func (m *processMachine) IsRunning() bool   { return m.Running.Load() }
func (m *processMachine) shell() host.Host  { return host.Host{} }
func (m *processMachine) cloudHook() string { return m.backend.router.CloudHook(m.Node) }
func (m *processMachine) disk() disk        { return m.ownDisk }

func (m *processMachine) identity() (string, netip.AddrPort) {
	return m.Name, netip.MustParseAddrPort(m.Listen)
}

func (m *processMachine) configure(mainConf, clusterLines, http string) {
	m.MainConf = mainConf
	m.ClusterLines = clusterLines
	m.HTTP = http
	m.WriteConf()
}

func (m *processMachine) Launch() {
	current := m.Cluster.Binary
	m.Cluster.Binary = m.binary
	m.Node.Launch()
	m.Cluster.Binary = current
	m.MarkUp()
}

func (m *processMachine) run(args []string) (int, string) {
	var output bytes.Buffer
	cmd := m.Host.Command(m.binary, slices.Concat(args, []string{"-p", m.Path(""), "-c", "weir.conf"})...)
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		return -1, err.Error()
	}
	defer time.AfterFunc(commandTimeout, func() { _ = cmd.Process.Kill() }).Stop() // it may just have exited
	_ = cmd.Wait()                                                                 // the exit code is returned
	return cmd.ProcessState.ExitCode(), output.String()
}

const dropRule = "meta l4proto { tcp, udp } th dport %d drop"

func (m *processMachine) dropIncoming(port uint16) func() {
	return m.Host.Filter("input", fmt.Sprintf(dropRule, port))
}

func (m *processMachine) dropOutgoing(port uint16) func() {
	return m.Host.Filter("output", fmt.Sprintf(dropRule, port))
}

func (m *processMachine) cutOff() func() {
	links := m.Cluster.Net
	for _, other := range m.backend.all {
		if other != m {
			links.Block(m.Host, other.Host)
			links.Block(other.Host, m.Host)
		}
	}
	return links.Heal
}

// executable returns the binary of the process in the node's pid file.
func (m *processMachine) executable() (string, error) {
	return os.Readlink(fmt.Sprintf("/proc/%d/exe", m.CurrentPID()))
}

// processes returns the backend, or nil in a simulation.
func (c *cluster) processes() *processBackend {
	b, _ := c.machines.(*processBackend)
	return b
}

// process returns the node's machine, or nil in a simulation.
func (n *node) process() *processMachine {
	m, _ := n.machine.(*processMachine)
	return m
}

func (n *node) isFrozen() bool { return n.process() != nil && n.process().Frozen.Load() }

// trackUpgrade follows the node to the process that has replaced it, if there is one.
func (n *node) trackUpgrade() {
	m := n.process()
	if m == nil {
		return
	}
	if _, err := m.executable(); err == nil {
		m.AdoptNewProcess()
	}
}
