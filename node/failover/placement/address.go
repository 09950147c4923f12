package placement

import (
	"cmp"
	"net/netip"
)

// AddressKind says how clients are directed to a node.
type AddressKind int

// The values of AddressKind.
const (
	ByARP AddressKind = iota
	ByHook
	ByBGP
	ByDNS
	ByReadiness // an external load balancer, if any
)

// KindOfVirtualIP returns the kind of a virtual IP, with or without "mode=cloud".
func KindOfVirtualIP(isCloud bool) AddressKind {
	if isCloud {
		return ByHook
	}
	return ByARP
}

// Address is one way in which the cluster directs clients to this node.
type Address struct {
	Kind   AddressKind
	IP     netip.Addr // of a virtual IP
	IsHere bool       // this node holds or announces it
	// NeedsCheck is set if clients would move, so that their next node must reach the upstreams.
	NeedsCheck bool
}

// IsVirtualIP reports whether only one node has the address at a time.
func (a Address) IsVirtualIP() bool { return a.Kind == ByARP || a.Kind == ByHook }

// Compare orders addresses by kind and IP.
func (a Address) Compare(other Address) int {
	return cmp.Or(cmp.Compare(a.Kind, other.Kind), a.IP.Compare(other.IP))
}

// String names the address in a message.
func (a Address) String() string {
	switch a.Kind {
	case ByBGP:
		return "the BGP routes"
	case ByDNS:
		return "the DNS answers"
	case ByReadiness:
		return "the clients"
	}
	return "virtual IP " + a.IP.String()
}

// IsServedBy reports whether n is ready and gets the clients of a.
func (a Address) IsServedBy(n Node) bool {
	switch a.Kind {
	case ByBGP:
		return n.Ready && n.HasBGPSession
	case ByDNS:
		return n.Ready && n.IsInDNS()
	case ByReadiness:
		return n.Ready
	}
	claim, _ := n.Claim(a.IP)
	return n.Ready && claim.Held
}

// IsHeldBy is IsServedBy, but includes a holder of a virtual IP that is no longer ready.
func (a Address) IsHeldBy(n Node) bool {
	if !a.IsVirtualIP() {
		return a.IsServedBy(n)
	}
	claim, _ := n.Claim(a.IP)
	return n.Alive && claim.Held
}
