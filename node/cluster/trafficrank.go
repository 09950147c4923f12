package cluster

import (
	"slices"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/vip"
)

// trafficTaker describes a node for the decision to give up traffic.
type trafficTaker struct {
	capabilities  capability.Set
	faults        capability.Faults
	claims        []vip.VIPClaim // the virtual IPs that the node can hold
	hasBGPSession bool

	// These fields are set only for the other nodes.
	reachesMore bool // it reaches an upstream that this node does not
	reachesLess bool // this node reaches an upstream that it does not
	isUnproven  bool
}

// isOverloaded reports whether the node cannot accept because of its clients, which may overload the next node too.
func (n trafficTaker) isOverloaded() bool {
	const overloaded = capability.CannotAccept | capability.Full
	return n.faults&overloaded == overloaded
}

func (n trafficTaker) servesNobody() bool {
	return n.faults&capability.NoClientLink != 0 || (n.faults&capability.CannotAccept != 0 && !n.isOverloaded())
}

func (n trafficTaker) isMoreOutdatedThan(other trafficTaker) bool {
	return (n.faults&^other.faults)&capability.Outdated != 0
}

// rank says how another node compares with this one.
type rank int

const (
	rankLower rank = iota // or each can do something that the other cannot
	rankEqual
	rankHigher
)

// rankOf compares another node with n. The first criterion in which they differ decides. hasRoom says whether the cluster could take
// the clients of its full nodes.
func (n trafficTaker) rankOf(other trafficTaker, hasRoom bool) rank {
	if other.servesNobody() {
		return rankLower
	}
	own := n.capabilities & capability.Current
	theirs := other.capabilities & capability.Current
	canRelieve := hasRoom && other.faults&capability.Full == 0
	for _, criterion := range []struct{ isWorse, isBetter bool }{
		{isBetter: n.servesNobody()},
		{isWorse: other.reachesLess || other.isMoreOutdatedThan(n), isBetter: other.reachesMore || n.isMoreOutdatedThan(other)},
		{isWorse: other.isOverloaded(), isBetter: n.isOverloaded() && canRelieve},
		{isWorse: !theirs.Has(own), isBetter: !own.Has(theirs) && !other.isUnproven},
	} {
		switch {
		case criterion.isWorse:
			return rankLower
		case criterion.isBetter:
			return rankHigher
		}
	}
	return rankEqual
}

// hasRoom reports whether at least as many nodes have room as are full, counting this one as full. Overload therefore never takes more than
// half of the nodes out of service.
func hasRoom(others []trafficTaker) bool {
	withRoom, full := 0, 1
	for _, other := range others {
		if other.faults&capability.Full != 0 {
			full++
		} else if other.capabilities.Has(capability.ServesClients) {
			withRoom++
		}
	}
	return withRoom >= full
}

// canLeaveTrafficTo reports whether some of the other nodes are ready, have at least minRank, and together can hold all of n's virtual
// IPs and replace its routes. Only ready nodes count, so two nodes never leave their traffic to each other.
func (n trafficTaker) canLeaveTrafficTo(others []trafficTaker, minRank rank) bool {
	room := hasRoom(others)
	takers := slices.DeleteFunc(slices.Clone(others), func(other trafficTaker) bool {
		return !other.capabilities.Has(capability.ServesClients) || n.rankOf(other, room) < minRank
	})
	for _, claim := range n.claims {
		canHold := func(other trafficTaker) bool {
			return slices.ContainsFunc(other.claims, func(c vip.VIPClaim) bool { return !c.IsNodeOwnAddr && !c.HookFailed && c.Addr == claim.Addr })
		}
		if !claim.IsNodeOwnAddr && !slices.ContainsFunc(takers, canHold) {
			return false
		}
	}
	return slices.ContainsFunc(takers, func(other trafficTaker) bool { return other.hasBGPSession || !n.hasBGPSession })
}
