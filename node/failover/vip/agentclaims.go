package vip

import (
	"slices"

	"github.com/weir-lb/weir/node/failover/placement"
)

// ownClaims returns what this node advertises in gossip about the addresses that it holds or can hold, in the order
// that AssignVIPs expects.
func (a *Agent) ownClaims() (list []placement.Claim) {
	isJoining := a.opts.IsJoining != nil && a.opts.IsJoining()
	for _, ip := range a.acquisitionOrder {
		claim := ip.claim(a.opts.NodeName)
		able := ip.state.Able
		if ip.cloud != nil {
			able = a.completeCloudClaim(ip, &claim)
		}
		ip.lowerPriority(&claim)
		if able && !ip.givesBack && (!isJoining || claim.Held) {
			list = append(list, claim)
		}
	}
	for _, c := range a.opts.ClientFacingAddrs {
		list = append(list, placement.Claim{Addr: c, IsNodeOwnAddr: true})
	}
	return list
}

// clearConflictingClaims ignores another node's claim to hold a virtual IP that this node holds: such a claim is
// usually stale, from a node that stalled. If both nodes do hold the IP, they detect the conflict by probing and one
// releases it. That does not apply to "mode=cloud".
func (a *Agent) clearConflictingClaims(claims []placement.Claim) []placement.Claim {
	claims = slices.Clone(claims)
	for i := range claims {
		c := &claims[i]
		isHere := func(ip *address) bool { return ip.Addr() == c.Addr && ip.state.Able && ip.state.isPresent() }
		if slices.ContainsFunc(a.addresses, isHere) {
			c.Held = false
		}
	}
	return claims
}

// encodeClaims returns the claims that this node publishes.
func (a *Agent) encodeClaims() string {
	claims := a.ownClaims()
	if a.vipClaimsWithdrawn {
		// Advertise no virtual IPs in gossip. A node that cannot receive packets may still send them, and each gossip
		// update makes the other nodes consider it alive again, so they would not take over its virtual IPs.
		claims = slices.DeleteFunc(claims, func(c placement.Claim) bool { return !c.IsNodeOwnAddr })
	}
	return placement.EncodeClaims(claims)
}

// publishClaims queues a gossip update if this node's claims (the addresses that it holds or can hold) have changed.
func (a *Agent) publishClaims() {
	encoded := a.encodeClaims()
	if encoded == a.publishedClaims {
		return
	}
	a.publishedClaims = encoded
	select {
	case <-a.pendingClaims:
	default:
	}
	a.pendingClaims <- encoded
}

func (a *Agent) publishLoop() {
	for {
		select {
		case encoded := <-a.pendingClaims:
			a.opts.GossipVIPClaims(encoded)
		case <-a.stop:
			return
		}
	}
}
