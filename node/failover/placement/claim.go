package placement

import "net/netip"

// Claim is what a node advertises in gossip about one virtual IP or client-facing address. A claim implies that the
// node can hold the address: its configuration lists it and the interface is up.
type Claim struct {
	Addr            netip.Addr
	Held            bool
	NodeIsPreferred bool // the address's "prefer" parameter names this node
	IsNodeOwnAddr   bool // the node's own client-facing address, not a virtual IP

	// HookFailed means that the node has given up on its hook for now, and LinkFailed that it has lost a gateway that others reach.
	// They share a bit in gossip, which DecodeClaims returns as HookFailed. Use IsLastResort for the claims of other nodes.
	HookFailed, LinkFailed bool

	// The next two fields are set only with "mode=cloud".
	Unconfirmed bool // the node holds the address, but another one may have run its hook since
	Upgrading   bool // the node holds the address, and is not ready only because a new process is taking over

	GatewayAnswers bool // the gateway of the address's interface answers the node
	Waiting        bool // the node is the last choice, as after a failure; never sent with Held or as the last resort
}

// IsLastResort reports whether the node takes the address only if no other node can.
func (c Claim) IsLastResort() bool { return c.HookFailed || c.LinkFailed }

// Flags in the first byte of an encoded Claim.
const (
	claimFlagIPv6 = 1 << iota // the address that follows has 16 bytes instead of 4
	claimFlagHeld
	claimFlagPreferred
	claimFlagNodeOwnAddr
	claimFlagHookFailed
	claimFlagUnconfirmed
	claimFlagUpgrading
	claimFlagGatewayAnswers

	// claimFlagsWaiting, without claimFlagHeld, encodes Claim.Waiting.
	claimFlagsWaiting = claimFlagHookFailed | claimFlagUnconfirmed
)

// EncodeClaims serializes claims for the node's gossip metadata.
func EncodeClaims(list []Claim) string {
	var b []byte
	for _, c := range list {
		var flags byte
		for bit, on := range map[byte]bool{
			claimFlagIPv6:           c.Addr.Is6(),
			claimFlagHeld:           c.Held,
			claimFlagPreferred:      c.NodeIsPreferred,
			claimFlagNodeOwnAddr:    c.IsNodeOwnAddr,
			claimFlagHookFailed:     c.IsLastResort(),
			claimFlagUnconfirmed:    c.Unconfirmed,
			claimFlagUpgrading:      c.Upgrading,
			claimFlagGatewayAnswers: c.GatewayAnswers,
			claimFlagsWaiting:       c.Waiting,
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
func DecodeClaims(text string) (list []Claim) {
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
		isWaiting := flags&(claimFlagsWaiting|claimFlagHeld) == claimFlagsWaiting
		if isWaiting {
			flags &^= claimFlagsWaiting
		}
		list = append(list, Claim{
			Addr:            addr,
			Held:            flags&claimFlagHeld != 0,
			NodeIsPreferred: flags&claimFlagPreferred != 0,
			IsNodeOwnAddr:   flags&claimFlagNodeOwnAddr != 0,
			HookFailed:      flags&claimFlagHookFailed != 0,
			Unconfirmed:     flags&claimFlagUnconfirmed != 0,
			Upgrading:       flags&claimFlagUpgrading != 0,
			GatewayAnswers:  flags&claimFlagGatewayAnswers != 0,
			Waiting:         isWaiting,
		})
		text = text[1+size:]
	}
	return list
}

// HeldVIPs returns the virtual IPs that a node claims to hold.
func HeldVIPs(encodedClaims string) (list []string) {
	for _, c := range DecodeClaims(encodedClaims) {
		if c.Held && !c.IsNodeOwnAddr {
			list = append(list, c.Addr.String())
		}
	}
	return list
}
