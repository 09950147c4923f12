package netif

import (
	"errors"
	"net/netip"
	"time"
)

// Steerer makes the kernel pass the packets of a shared address to the node that has their connection. It is not safe for concurrent use.
type Steerer interface {
	// Link returns how the other nodes reach this one for a shared address.
	Link(addr netip.Addr) (SteeringLink, error)
	// Apply replaces the plan of an address, or renews it.
	Apply(plan SteeringPlan) error
	// SetSessions replaces the list of this node's UDP sessions. The kernel adds those that have had a datagram within SessionMemory.
	SetSessions(addr netip.Addr, sessions []Flow) error
	// Await replaces the connections of a peer that does not answer. They end with the peer's place in the plan.
	Await(addr netip.Addr, connections AwaitedConnections) error
	// Probe sends each peer of the plan a packet with a foreign source, which that peer passes back like a client's. It also asks the
	// awaited peers for their MAC addresses. It returns at once, with the answers to earlier calls.
	Probe(addr netip.Addr) (ProbeAnswers, error)
	// CountBytes returns the counters of an address. They may start again from zero at any time.
	CountBytes(addr netip.Addr) (ByteCounts, error)
	// Prompt makes the clients of TCP connections send a segment, which resets the connection unless some node has it.
	Prompt(addr netip.Addr, connections []Flow) error
	// Connections returns the TCP connections of all processes that may still carry data. It reads all sockets.
	Connections(addr netip.Addr, ports []uint16, withHandshakes bool) ([]Flow, error)
	// HalfOpen returns the TCP handshakes that wait for the client's last segment. It reads all sockets.
	HalfOpen(addr netip.Addr, ports []uint16) ([]Flow, error)
	// FindObstacles takes the ports of some addresses. It returns for each address why its connections would fail after a move although
	// their packets are passed on, as a clause, unless there is no reason. It reads all sockets.
	FindObstacles(ports map[netip.Addr][]uint16) (map[netip.Addr]string, error)
	// HasLocalClients reports whether a program of this machine has tried to reach another port of an address that is only on the
	// loopback interface, within ProbeMemory. The kernel refuses that for TCP, because the program would not reach the holder.
	HasLocalClients(addr netip.Addr) (bool, error)
	// Remove undoes Apply, also that of an earlier process.
	Remove(addr netip.Addr) error
	// Detach leaves the plans to another process. Those that it does not replace expire.
	Detach() error
	// Close removes the plans of the addresses that have left the machine. The others expire.
	Close() error
}

// ErrBusy is the error of a call that may succeed later, because it has waited for another process. The last plan stays in effect.
var ErrBusy = errors.New("the kernel's rules cannot be changed now")

// The limits and times of a Steerer.
const (
	SessionMemory = 10 * time.Second
	ProbeMemory   = 500 * time.Millisecond

	MaxSteeringLease   = 15 * time.Second
	MaxSteeringPeers   = 63      // the other nodes with which one node shares an address
	MaxSessions        = 1 << 16 // the UDP sessions of an address that stay on their node
	MaxAwaited         = 1 << 17 // the connections of one peer
	MaxPromptsPerSec   = 25_000
	MaxQUICIDsPerNode  = 16
	MaxPortGroupsPerIP = 64
)

// Flow identifies a connection or UDP session of a known local address.
type Flow struct {
	Client netip.AddrPort
	Port   uint16
}

// IsValidFor reports whether the client is another host that can reach addr.
func (f Flow) IsValidFor(addr netip.Addr) bool {
	client := f.Client.Addr()
	return client.IsGlobalUnicast() && client.BitLen() == addr.BitLen() && client.Zone() == "" && client != addr
}

// AwaitedConnections are the connections of a silent peer. A node that has one of them itself keeps its packets.
type AwaitedConnections struct {
	Peer netip.Addr
	Long []Flow // their packets go to the peer, and cause no reset
	Idle []Flow // their packets cause a reset, also behind a stateful firewall
	QUIC []Flow // like Long, if their packets have one of the peer's connection IDs
}

// ProbeAnswers names the peers that have answered.
type ProbeAnswers struct {
	Returned []netip.Addr // they have passed a probe back within ProbeMemory
	Present  []netip.Addr // their machines have answered ARP or neighbor discovery within ProbeMemory
}

// ByteCounts has the sizes of the packets of an address.
type ByteCounts struct {
	Received uint64
	Passed   map[netip.Addr]PassedBytes // by peer
}

// PassedBytes has the sizes of the packets that a node has passed on. It is part of an RPC format.
type PassedBytes struct {
	All    uint64 `json:"all"`
	Merged uint64 `json:"merged"` // of packets that exceed the MTU, because the receiving card or the kernel has merged them
}

// SteeringLink is a node's place in the network of a shared address.
type SteeringLink struct {
	Addr     netip.Addr // the node's own address
	MAC      string
	Networks []netip.Prefix // the subnets in which it can have peers
	// LacksModules is set if the kernel has refused a trial of the rules.
	LacksModules bool
}

// SteeringPlan says where the packets of a shared address go.
type SteeringPlan struct {
	Addr        netip.Addr
	Lease       time.Duration // the plan has no effect after this time
	OnLoopback  bool          // the machine has the address on its loopback interface
	IsHidden    bool          // it has it nowhere else, and must not answer ARP for it
	GetsClients bool          // routers send it the clients' packets
	// DropsUnknown means that a TCP segment whose connection no node has causes no reset, unless it may carry a SYN cookie.
	DropsUnknown bool
	QUICIDs      []uint32 // the first four bytes of the connection IDs that this node has issued
	Peers        []SteeringPeer
	Groups       []PortGroup
}

// SteeringPeer is another node in the subnet.
type SteeringPeer struct {
	Addr      netip.Addr
	MAC       string
	QUICIDs   []uint32
	IsAwaited bool // its probes do not return
}

// Protocol says how the node of a packet is found.
type Protocol uint8

// The values of Protocol.
const (
	TCP  Protocol = iota // by the sockets of each node
	UDP                  // by the sessions of each node
	QUIC                 // by the connection ID
)

// PortGroup is a set of ports that the same nodes serve.
type PortGroup struct {
	Protocol Protocol
	Ports    []uint16
	// Servers share the new connections. It may include this node, which gets all of them if the list is empty.
	Servers []netip.Addr
	// Search lists the peers that may have older connections, in ascending order.
	Search []netip.Addr
}
