package placement

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/node/capability"
)

// Node is a member of the cluster. Package failover builds it from gossip.
type Node struct {
	ID     string
	Name   string
	IsSelf bool

	Alive          bool
	Unreachable    bool   // the node is not alive, and has not announced its shutdown
	Ready          bool   // the node accepts clients, and the cluster accepts it
	NotReadyReason string // why Ready is false, as a phrase that follows its name
	IsLeaving      bool   // it drains or shuts down
	IsFlapping     bool   // it has recovered, and becomes ready at once if no other node is

	Capabilities  capability.Set
	Faults        capability.Faults
	Claims        []Claim // the held addresses are in the order in which the node acquired them
	HasBGPSession bool    // in its own offer: it announces a route
	IsUnproven    bool    // that it follows the log is no advantage: it has just started, or has no newer state; only for ranking

	// The other fields are set for a drain or a report, which ask the node for an offer. That also updates the fields above.

	HasMajority bool      // until the node responds, that of the node that asks
	IsAsking    bool      // it is about to drain
	IsSilent    bool      // it has not responded
	Details     *Details  // nil unless it has responded
	Findings    []Finding // the upstreams that it does not reach
}

// IsReady returns n.Ready, as a predicate.
func (n Node) IsReady() bool { return n.Ready }

// DisplayName returns the node's name, or its ID if it has none.
func (n Node) DisplayName() string { return cmp.Or(n.Name, n.ID) }

// Claim returns the node's claim on a virtual IP, if it has one.
func (n *Node) Claim(a netip.Addr) (Claim, bool) {
	i := slices.IndexFunc(n.Claims, func(c Claim) bool { return c.Addr == a && !c.IsNodeOwnAddr })
	if i < 0 {
		return Claim{}, false
	}
	return n.Claims[i], true
}

// VirtualIPs returns the virtual IPs that the node can hold, if only as the last resort.
func (n *Node) VirtualIPs() (list []netip.Addr) {
	for _, c := range n.Claims {
		if !c.IsNodeOwnAddr {
			list = append(list, c.Addr)
		}
	}
	return list
}

// IsInDNS reports whether the node has an address for the answers of the "dns" directive.
func (n *Node) IsInDNS() bool {
	return slices.ContainsFunc(n.Claims, func(c Claim) bool { return c.IsNodeOwnAddr })
}
