// Package simhost simulates machines in a testing/synctest bubble: their network, name resolution, hooks and disks. It implements
// host.Machine, and every call of that interface can fail, hang or be slow; see Fault.
//
//	bubble.go      the bubble and its watchdog
//	network.go     the machines and the routes between them
//	machine.go     addresses, ports and hooks
//	process.go     the host.Machine of one process, which can be killed
//	fault.go       faults; disk.go has those of a disk
//	pagecache.go   what a disk loses in a power cut
//	dial.go        connecting; listener.go accepts
//	conn.go        TCP and Unix connections, with retransmission, keepalive and TCP_USER_TIMEOUT
//	steering.go    TCP connections to a virtual IP, whose segments the machines pass on
//	packet.go      UDP
//	socket.go      a real socket in front of a connection, for code that makes system calls on it
//	descriptor.go  waiting for real descriptors on fake time; poller.go wakes the waiters
//
// It leaves out IPv6 and flow control. Files are real.
package simhost

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/simlan"
)

// minLatency is the least time that a packet takes. It takes up to twice as long.
const minLatency = 100 * time.Microsecond

// Network is one subnet. It must be created and used within one bubble.
type Network struct {
	Gateway *Machine // it has the first address

	subnet   netip.Prefix
	lan      *simlan.LAN
	poller   *poller
	machines sync.Map // *Machine by its own netip.Addr
	routes   sync.Map // *Machine by a netip.Addr outside the subnet

	mu       sync.Mutex // guards the machines' sockets and processes, but not their faults
	lastAddr netip.Addr
}

// NewNetwork returns a network that has only a gateway. Its processes are killed when the test ends.
func NewNetwork(t testing.TB, subnet netip.Prefix) *Network {
	t.Helper()
	n := &Network{subnet: subnet, lastAddr: subnet.Addr(), poller: startPoller(t)}
	n.lan = simlan.New(subnet.Addr().Next(), n.carriesFrames)
	n.Gateway = n.AddMachine()
	t.Cleanup(func() {
		for _, m := range n.machines.Range {
			m.(*Machine).killAll()
		}
		time.Sleep(time.Second) // the poller must outlive the sockets
	})
	return n
}

// AddMachine adds a machine with the next address.
func (n *Network) AddMachine() *Machine {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastAddr = n.lastAddr.Next()
	m := newMachine(n, n.lastAddr)
	n.machines.Store(m.Addr, m)
	return m
}

// Route sends the packets for an address outside the subnet to a machine, as a cloud provider does.
func (n *Network) Route(addr netip.Addr, to *Machine) { n.routes.Store(addr, to) }

// Holders returns the machines that have a virtual IP on their network interface, or the one that it is routed to.
func (n *Network) Holders(vip netip.Addr) (holders []*Machine) {
	if routed, ok := n.routes.Load(vip); ok {
		return []*Machine{routed.(*Machine)}
	}
	for _, addr := range n.lan.Holders(vip) {
		holders = append(holders, n.machine(addr))
	}
	return holders
}

// machine returns the machine whose own address is addr, or nil.
func (n *Network) machine(addr netip.Addr) *Machine {
	found, _ := n.machines.Load(addr)
	m, _ := found.(*Machine)
	return m
}

// destination returns the machine that accepts the packets of from for an address, or nil.
func (n *Network) destination(from *Machine, addr netip.Addr) *Machine {
	if m := n.machine(addr); m != nil {
		return m
	}
	if from.hasAddr(addr) {
		return from
	}
	var to *Machine
	if routed, ok := n.routes.Load(addr); ok {
		to = routed.(*Machine)
	} else if holder, ok := n.lan.Resolve(from.Addr, addr); ok {
		to = n.machine(holder)
	}
	if to == nil || !to.hasAddr(addr) {
		return nil
	}
	return to
}

// carriesFrames reports whether ARP works from one machine to another.
func (n *Network) carriesFrames(from, to netip.Addr) bool {
	return pathEffect(n.machine(from), n.machine(to), "arp", 0).passes()
}

// pathEffect returns what becomes of a packet to a port. to is nil if no machine has its address.
func pathEffect(from, to *Machine, protocol string, port uint16) effect {
	if from == nil || to == nil {
		return effect{hangs: true}
	}
	sent := from.faults.effectOn(call{kind: Send, peer: to, isLocal: from == to, protocol: protocol, port: port})
	received := to.faults.effectOn(call{kind: Receive, peer: from, isLocal: from == to, protocol: protocol, port: port})
	return sent.and(received)
}

func latency() time.Duration { return minLatency + rand.N(minLatency) }
