package simhost

import (
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/testing/simlan"
	"github.com/weir-lb/weir/node/failover/netif"
)

// isOnLAN reports whether the packets of from for an address depend on ARP and on the machines' plans, as those for a virtual IP do.
func (n *Network) isOnLAN(from *Machine, addr netip.Addr) bool {
	if !n.subnet.Contains(addr) || n.machine(addr) != nil {
		return false
	}
	_, isRouted := n.routes.Load(addr)
	return !isRouted && !from.hasAddr(addr)
}

// destination returns the machine whose TCP stack gets the segments of e, or nil.
func (e *endpoint) destination() *Machine {
	from := e.process.machine
	remote := addrPortOf(e.remote)
	if !from.network.isOnLAN(from, remote.Addr()) {
		return from.network.destination(from, remote.Addr())
	}
	segment := simlan.Segment{Addr: remote.Addr(), Flow: netif.Flow{Client: addrPortOf(e.local), Port: remote.Port()}}
	if e.peer != nil {
		segment.Owner = e.peer.process.machine.Addr
	}
	if to := from.network.machine(from.network.lan.Steer(segment)); to != nil && to.hasAddr(remote.Addr()) {
		return to
	}
	return nil
}

// hasVirtualIP reports whether e is the server's end of a connection whose segments may get to another machine.
func (e *endpoint) hasVirtualIP() bool {
	local, isTCP := e.local.(*net.TCPAddr)
	return isTCP && e.process.network.isOnLAN(e.peer.process.machine, local.AddrPort().Addr())
}

// acknowledge sends a segment without data. It reports whether that reaches the other end, and resets e if it reaches another machine.
// The caller holds Network.mu.
func (e *endpoint) acknowledge() (hasArrived bool) {
	to, out, back := e.path()
	if to == e.peer.process.machine {
		return out.passes()
	}
	if out.and(back).passes() {
		e.fail(syscall.ECONNRESET)
	}
	return false
}

func addrPortOf(addr net.Addr) netip.AddrPort { return addr.(*net.TCPAddr).AddrPort() }

// trackAccepted adds the server's end of a connection to Machine.accepted. The caller holds Network.mu.
func (m *Machine) trackAccepted(e *endpoint) {
	if e.hasVirtualIP() {
		m.accepted = append(slices.DeleteFunc(m.accepted, (*endpoint).hasEnded), e)
	}
}

// hasEnded reports whether e will carry no more data. The caller holds Network.mu.
func (e *endpoint) hasEnded() bool {
	return e.err != nil || e.process.alive.Err() != nil || (!e.isOpen() && !e.isSending)
}

// tcpStack implements simlan.TCPStack.
type tcpStack struct{ machine *Machine }

func (s tcpStack) Connections(addr netip.Addr) (flows []netif.Flow) {
	s.machine.network.mu.Lock()
	defer s.machine.network.mu.Unlock()
	for _, e := range s.machine.accepted {
		if local := addrPortOf(e.local); local.Addr() == addr && !e.hasEnded() {
			flows = append(flows, netif.Flow{Client: addrPortOf(e.remote), Port: local.Port()})
		}
	}
	return flows
}

func (s tcpStack) Prompt(addr netip.Addr, connection netif.Flow) {
	network := s.machine.network
	client := network.machine(connection.Client.Addr())
	out := pathEffect(s.machine, client, "tcp", connection.Client.Port())
	if !out.passes() {
		return
	}
	time.AfterFunc(2*latency()+out.delay, func() {
		network.mu.Lock()
		defer network.mu.Unlock()
		if e := client.findEndpoint(connection.Client, netip.AddrPortFrom(addr, connection.Port)); e != nil {
			e.acknowledge()
		}
	})
}

// findEndpoint returns an open TCP connection, or nil. The caller holds Network.mu.
func (m *Machine) findEndpoint(local, remote netip.AddrPort) *endpoint {
	for _, p := range m.processes {
		for socket := range p.sockets {
			e, ok := socket.(*endpoint)
			if ok && e.local.Network() == "tcp" && addrPortOf(e.local) == local && addrPortOf(e.remote) == remote {
				return e
			}
		}
	}
	return nil
}

// Connections returns the clients of the machine's TCP connections to a virtual IP that moves by ARP.
func (m *Machine) Connections(vip netip.Addr) (clients []netip.AddrPort) {
	for _, f := range (tcpStack{machine: m}).Connections(vip) {
		clients = append(clients, f.Client)
	}
	return clients
}
