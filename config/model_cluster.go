package config

import (
	"net/netip"
	"slices"
)

// DefaultClusterPort is the default gossip port. Node-to-node TCP uses the next port.
const DefaultClusterPort = 7946

// Cluster is the cluster block, which configures this node's cluster membership.
type Cluster struct {
	Pos    Pos
	Name   string         // the same on every node
	Node   string         // name of this node
	Listen netip.AddrPort // gossip over UDP and TCP; node-to-node TCP uses the next port
	Join   []JoinAddress
	Allow  []netip.Prefix // networks allowed on both ports; empty allows all
	Expect int            // number of nodes that bootstrap the cluster; 0 means only join
	Secret string         // absolute path of the file with the cluster secret

	Addresses []VirtualIP
	DNS       *ClusterDNS // nil if not configured
}

// Allows reports whether traffic from an address is allowed on the cluster ports. The node's own address is always
// allowed.
func (c *Cluster) Allows(from netip.Addr) bool {
	from = from.Unmap().WithZone("")
	return len(c.Allow) == 0 || from == c.Listen.Addr() || slices.ContainsFunc(c.Allow, func(p netip.Prefix) bool { return p.Contains(from) })
}

// JoinAddress is an address at which to discover other nodes.
type JoinAddress struct {
	Host    string // IP address without brackets, host name, or SRV name if Service is set
	Port    uint16 // 0 for SRV names, whose records supply the port
	Service bool
}

// PeerAddr returns a node's node-to-node TCP address, given its gossip address.
func PeerAddr(gossip netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(gossip.Addr(), gossip.Port()+1)
}
