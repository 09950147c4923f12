package vip

import "net/netip"

// VIPClaim is what a node advertises in gossip about one virtual IP or client-facing address. A claim implies that the
// node can hold the address: its configuration lists it and the interface is up.
type VIPClaim struct {
	Addr            netip.Addr
	Held            bool
	NodeIsPreferred bool // the address's "prefer" parameter names this node
	IsNodeOwnAddr   bool // the node's own client-facing address, not a virtual IP
}

// Flags in the first byte of an encoded VIPClaim. Unknown bits are ignored.
const (
	claimFlagIPv6 = 1 << iota // the address that follows has 16 bytes instead of 4
	claimFlagHeld
	claimFlagPreferred
	claimFlagNodeOwnAddr
)

// EncodeClaims serializes claims for the node's gossip metadata.
func EncodeClaims(list []VIPClaim) string {
	var b []byte
	for _, c := range list {
		var flags byte
		for bit, on := range map[byte]bool{
			claimFlagIPv6:        c.Addr.Is6(),
			claimFlagHeld:        c.Held,
			claimFlagPreferred:   c.NodeIsPreferred,
			claimFlagNodeOwnAddr: c.IsNodeOwnAddr,
		} {
			if on {
				flags |= bit
			}
		}
		b = append(append(b, flags), c.Addr.AsSlice()...)
	}
	return string(b)
}

// DecodeClaims is the inverse of EncodeClaims. It stops at a truncated claim.
func DecodeClaims(text string) (list []VIPClaim) {
	for len(text) > 0 {
		flags := text[0]
		size := 4
		if flags&claimFlagIPv6 != 0 {
			size = 16
		}
		if len(text) < 1+size {
			break
		}
		addr, _ := netip.AddrFromSlice([]byte(text[1 : 1+size]))
		list = append(list, VIPClaim{addr, flags&claimFlagHeld != 0, flags&claimFlagPreferred != 0, flags&claimFlagNodeOwnAddr != 0})
		text = text[1+size:]
	}
	return list
}
