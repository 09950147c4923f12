package readiness

import "github.com/weir-lb/weir/node/failover/placement"

// Loss says how much of what clients use a node cannot serve. Nodes that cannot gossip exchange it in ARP and neighbor discovery probes.
// The zero value is unknown.
type Loss struct {
	IsKnown bool
	Percent uint8 // of the recent use, rounded up
	Yields  bool  // the loss has lasted, and is a reason to leave an address to a better node
}

const lossYieldsBit = 0x80

// Encode returns 0 for an unknown loss.
func (l Loss) Encode() byte {
	if !l.IsKnown {
		return 0
	}
	b := 1 + min(l.Percent, 100)
	if l.Yields {
		b |= lossYieldsBit
	}
	return b
}

// DecodeLoss is the inverse of Encode. Other values are unknown.
func DecodeLoss(b byte) Loss {
	percent := b&^lossYieldsBit - 1
	if percent > 100 {
		return Loss{}
	}
	return Loss{IsKnown: true, Percent: percent, Yields: b&lossYieldsBit != 0}
}

// YieldsTo reports whether a node with loss l leaves an address to one with the other.
func (l Loss) YieldsTo(other Loss) bool {
	return l.Yields && other.IsKnown && placement.Outweighs(float64(l.Percent), float64(other.Percent))
}
