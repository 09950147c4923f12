// Package simlan simulates an Ethernet segment as far as virtual IPs need it: addresses with leases, ARP probes and announcements, pings,
// the ARP caches of clients, and the plans by which machines pass on TCP segments. It carries no other traffic, and treats neighbor
// discovery like ARP.
//
// Frames arrive without delay. The package starts no goroutine, and is safe for concurrent use.
package simlan

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// gatewayMAC differs from the MAC address of every NIC.
const gatewayMAC = "02:ff:00:00:00:00"

// LAN is a network segment with a gateway.
type LAN struct {
	gateway netip.Addr
	reaches func(from, to netip.Addr) bool

	mu        sync.Mutex
	nics      []*NIC // only appended to
	arpCaches map[arpKey]arpEntry
	proxyARP  map[netip.Addr]string // the switch's MAC address for each announced IP; nil without SuppressARP
	onFrame   func(sender netip.Addr)
}

// New returns a LAN without machines. With the zero Addr, it has no gateway.
//
// reaches reports whether frames pass in one direction between two machines, clients or the gateway, named by their own addresses. It is
// called with no lock held, and only by Resolve, Steer, pings, probes and announcements.
func New(gateway netip.Addr, reaches func(from, to netip.Addr) bool) *LAN {
	return &LAN{gateway: gateway, reaches: reaches, arpCaches: map[arpKey]arpEntry{}}
}

// Attach adds a machine that has its own address on eth0. MAC addresses, which break ties between holders, ascend with each call.
func (l *LAN) Attach(own netip.Prefix) *NIC {
	l.mu.Lock()
	defer l.mu.Unlock()
	number := len(l.nics)
	n := &NIC{
		lan:    l,
		own:    own,
		eth0:   leases{},
		lo:     leases{},
		conns:  map[*probeConn]bool{},
		tables: map[netip.Addr]*table{},
	}
	n.SetMAC(net.HardwareAddr{2, 0, 0, 0, byte(number >> 8), byte(number)}.String())
	n.SetCarrier(true)
	n.SetDefaultRoute(l.gateway)
	l.nics = append(l.nics, n)
	return n
}

// Holders returns the machines that have vip on eth0, whether or not they are reachable, in the order of Attach.
func (l *LAN) Holders(vip netip.Addr) (machines []netip.Addr) {
	for _, n := range l.attached() {
		if n.has(vip) {
			machines = append(machines, n.own.Addr())
		}
	}
	return machines
}

func (l *LAN) attached() []*NIC {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.nics
}

// nicOf returns the NIC of the machine whose own address is addr, or nil.
func (l *LAN) nicOf(addr netip.Addr) *NIC {
	for _, n := range l.attached() {
		if n.own.Addr() == addr {
			return n
		}
	}
	return nil
}

// passes reports whether a frame from one host arrives at another.
func (l *LAN) passes(from, to netip.Addr) bool {
	if from == to {
		return true
	}
	isUnplugged := func(n *NIC) bool { return !n.carrier.Load() && (n.own.Addr() == from || n.own.Addr() == to) }
	return !slices.ContainsFunc(l.attached(), isUnplugged) && l.reaches(from, to)
}

func (l *LAN) passesBothWays(a, b netip.Addr) bool { return l.passes(a, b) && l.passes(b, a) }

// responders returns the MAC addresses of the hosts whose reply arrives when from asks who has target.
func (l *LAN) responders(from, target netip.Addr) (macs []string) {
	if target == l.gateway && l.passesBothWays(from, target) {
		macs = append(macs, gatewayMAC)
	}
	for _, n := range l.attached() {
		if n.answersARP(target) && l.passesBothWays(from, n.own.Addr()) {
			macs = append(macs, n.MAC())
		}
	}
	return macs
}
