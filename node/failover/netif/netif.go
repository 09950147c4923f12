// Package netif defines the operations on network interfaces that virtual IPs need. Package vip implements them for Linux, and package
// simlan for simulated machines.
package netif

import (
	"net"
	"net/netip"
	"time"
)

// Kernel gives one process access to the network interfaces of its machine. It is safe for concurrent use.
type Kernel interface {
	// FindInterface returns the interface for vip: the named one or, if name is empty, the one that has an address in vip's network.
	FindInterface(name string, vip netip.Prefix) (Interface, error)
	// Networks returns the prefixes of the interface's addresses.
	Networks(l Interface) []netip.Prefix
	// Addresses returns the addresses of all interfaces.
	Addresses() (map[netip.Addr]AddrStatus, error)

	// DefaultRoute returns the next hops that the kernel uses for packets from source to the Internet, or none. source is unspecified
	// or, for IPv4, an address of the machine. The call is cheap, and sends no packet.
	DefaultRoute(source netip.Addr) ([]NextHop, error)
	// RuleRoute returns the next hops of the default route that policy rules select for vip but not for own, or none. The machine need
	// not have vip. If there is such a rule, RuleRoute reads all routes.
	RuleRoute(vip, own netip.Addr) []NextHop
	// Gateways returns the next hops of the interface's best default route, or else of any of its routes. It reads all routes.
	Gateways(l Interface, ipv6 bool) []NextHop
	// NeighborConfirmedAt returns when the kernel last had proof that a neighbor receives its packets, or the zero time. The progress
	// of a TCP connection through a gateway is such proof.
	NeighborConfirmedAt(l Interface, neighbor netip.Addr) time.Time
	// HasRoutedClients reports whether most TCP clients of vip outside the local networks have a route. It reads all sockets.
	HasRoutedClients(vip netip.Addr) bool

	// CanChangeAddrs reports whether the process has the privileges for the next three methods.
	CanChangeAddrs() bool
	// AddOrRenew adds an address or extends its lease.
	AddOrRenew(l Interface, a netip.Addr, lifetime time.Duration) error
	// Remove removes an address.
	Remove(l Interface, a netip.Addr) error
	// AddToLoopback is like AddOrRenew for the loopback interface.
	AddToLoopback(a netip.Addr, lifetime time.Duration) error

	// CanProbe reports whether the process has the privileges for the next two methods.
	CanProbe() bool
	// Ping reports whether a host answers an ICMP echo request in time.
	Ping(l Interface, host netip.Addr, timeout time.Duration) bool
	// OpenProbeConn opens a socket for ARP or for neighbor discovery.
	OpenProbeConn(l Interface, ipv6 bool) (ProbeConn, error)
}

// Interface is a network interface.
type Interface struct {
	Name  string
	Index int
	MAC   string
	MTU   int
	Up    bool // the interface is up and has a carrier
}

// NextHop is where a route sends packets.
type NextHop struct {
	Interface Interface
	Gateway   netip.Addr // zero if the route has none
}

// AddrStatus describes how an address is configured on a machine. The zero value means that it is absent.
type AddrStatus uint8

// The values of AddrStatus.
const (
	AddedByWeir     AddrStatus = iota + 1 // added by weir, with a short kernel lifetime
	LeaseExpiring                         // added by weir, and at most half of VIPLease is left
	AddedExternally                       // added by something other than weir
	OnlyOnLoopback                        // added by weir to the loopback interface, and to no other
)

// LoopbackName and LoopbackIndex identify the loopback interface.
const (
	LoopbackName  = "lo"
	LoopbackIndex = 1
)

// VIPLease is how long the kernel keeps a virtual IP that is not renewed.
const VIPLease = 2 * time.Second

// LeaseStatus returns the status of an address that weir has added, from the rest of its lifetime.
func LeaseStatus(left time.Duration) AddrStatus {
	if left <= VIPLease/2 {
		return LeaseExpiring
	}
	return AddedByWeir
}

// ProbeConn probes for and announces addresses on one interface, using ARP for IPv4 and neighbor discovery for IPv6.
type ProbeConn interface {
	// MAC returns the current MAC address of the interface, which every message carries, or "" if that is unknown.
	MAC() string
	// IsLocalMAC reports whether any interface of this machine has a MAC address.
	IsLocalMAC(mac string) bool
	// Probe asks which host has address a. It asks only mac unless that is nil. Other weir nodes receive the payload.
	Probe(a netip.Addr, mac net.HardwareAddr, payload ProbePayload) error
	// Solicit asks for the MAC address of target as an ordinary neighbor does, so that target sees no address conflict. ARP sends the
	// request from source, and only to mac unless that is nil.
	Solicit(target, source netip.Addr, mac net.HardwareAddr) error
	// Announce announces that a is at mac, or on this machine if mac is nil.
	Announce(a netip.Addr, mac net.HardwareAddr, form AnnouncementForm) error
	// Receive waits for a message about an address from another machine. It fails if the socket is closed or broken.
	Receive() (ProbeMessage, error)
	// Close closes the socket.
	Close()
}

// ProbeMessage is a received ARP or neighbor discovery message about an address.
type ProbeMessage struct {
	Addr    netip.Addr
	MAC     string // of the machine that has or wants Addr
	Payload ProbePayload
	IsProbe bool // the sender holds Addr, or will acquire it unless a host answers
	IsReply bool // the message answers a request, so the link works in both directions
}

// ProbePayload is what a weir node says about itself in a probe. A field is 0 if the sender does not say.
type ProbePayload struct {
	Rank  uint8 // how well the sender is connected
	Loss  uint8 // how much of what clients use it cannot serve
	State ProbeState
}

// ProbeState says what the sender of a probe does with the address.
type ProbeState uint8

// The values of ProbeState.
const (
	Acquiring ProbeState = iota + 1
	Holding
	Leaving
)

// AnnouncementForm selects the operation of a gratuitous ARP. Some hosts accept only one.
type AnnouncementForm uint8

// The values of AnnouncementForm. Neighbor discovery has one form, and ignores them.
const (
	AsRequest AnnouncementForm = iota
	AsReply
)
