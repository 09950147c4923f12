package address

import "net/netip"

// Claim is what a node advertises about one address. A claim implies that the node can hold the address: its
// configuration lists it and the interface is up.
type Claim struct {
	Addr      netip.Addr
	Holds     bool
	Preferred bool // the node's configuration names it in "prefer"
	Client    bool // the node's own client-facing address, not a virtual IP
}

// Flags in the first byte of a claim. Unknown bits are ignored.
const (
	claimIPv6 = 1 << iota // 16 bytes follow, not 4
	claimHolds
	claimPreferred
	claimClient
)

// EncodeClaims serializes claims for the node's gossip metadata.
func EncodeClaims(list []Claim) string {
	var b []byte
	for _, c := range list {
		var flags byte
		for bit, on := range map[byte]bool{claimIPv6: c.Addr.Is6(), claimHolds: c.Holds, claimPreferred: c.Preferred, claimClient: c.Client} {
			if on {
				flags |= bit
			}
		}
		b = append(append(b, flags), c.Addr.AsSlice()...)
	}
	return string(b)
}

// DecodeClaims is the inverse of EncodeClaims. It stops at a truncated claim.
func DecodeClaims(text string) (list []Claim) {
	for len(text) > 0 {
		flags, size := text[0], 4
		if flags&claimIPv6 != 0 {
			size = 16
		}
		if len(text) < 1+size {
			break
		}
		addr, _ := netip.AddrFromSlice([]byte(text[1 : 1+size]))
		list = append(list, Claim{addr, flags&claimHolds != 0, flags&claimPreferred != 0, flags&claimClient != 0})
		text = text[1+size:]
	}
	return list
}
