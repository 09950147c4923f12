package readiness

import (
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/node/capability"
)

func (n Node) isReady() bool { return n.Capabilities.Has(capability.ServesClients) }

func (n Node) missesUpstream() bool { return n.Faults&capability.MissesUpstream != 0 }

func (n Node) failsLocalCheck() bool { return n.Faults&capability.FailsLocalCheck != 0 }

// hasFault reports whether the node serves badly, or cannot follow the cluster's decisions.
func (n Node) hasFault() bool {
	return n.Faults.Reason() != "" || !n.Capabilities.Has(capability.Current)
}

// isOverloaded reports whether the node cannot accept because of its clients, which may overload the next node too.
func (n Node) isOverloaded() bool {
	const overloaded = capability.CannotAccept | capability.Full
	return n.Faults&overloaded == overloaded
}

func (n Node) servesNobody() bool {
	return n.Faults&capability.NoClientLink != 0 || (n.Faults&capability.CannotAccept != 0 && !n.isOverloaded())
}

func (n Node) isMoreOutdatedThan(other Node) bool {
	return (n.Faults&^other.Faults)&capability.Outdated != 0
}

// rank says how another node compares with this one.
type rank int

const (
	rankLower rank = iota // or each can do something that the other cannot
	rankEqual
	rankHigher
)

// candidate is another node that might take this one's traffic.
type candidate struct {
	Node
	Difference
}

// rankOf compares another node with n. The first criterion in which they differ decides. hasRoom says whether the cluster could take
// the clients of its full nodes.
func (n Node) rankOf(other candidate, hasRoom bool) rank {
	if other.servesNobody() {
		return rankLower
	}
	reachesMore := outweighs(other.Gain, other.Cost)
	reachesLess := other.Cost > 0 && !reachesMore
	canRelieve := hasRoom && other.Faults&capability.Full == 0
	own := n.Capabilities & capability.Current
	theirs := other.Capabilities & capability.Current
	for _, criterion := range []struct{ isWorse, isBetter bool }{
		{isBetter: n.servesNobody()},
		{isWorse: other.failsLocalCheck() && !n.failsLocalCheck(), isBetter: n.failsLocalCheck() && !other.failsLocalCheck()},
		{isWorse: reachesLess || other.isMoreOutdatedThan(n), isBetter: reachesMore || n.isMoreOutdatedThan(other.Node)},
		{isWorse: other.isOverloaded(), isBetter: n.isOverloaded() && canRelieve},
		{isWorse: !theirs.Has(own), isBetter: !own.Has(theirs) && !other.IsUnproven},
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
func hasRoom(others []candidate) bool {
	withRoom, full := 0, 1
	for _, other := range others {
		if other.Faults&capability.Full != 0 {
			full++
		} else if other.isReady() {
			withRoom++
		}
	}
	return withRoom >= full
}

// canLeaveTrafficTo reports whether some of the other nodes are ready, have at least minRank, and together can hold all of n's virtual
// IPs and replace its routes.
func (n Node) canLeaveTrafficTo(others []candidate, minRank rank) bool {
	room := hasRoom(others)
	takers := slices.DeleteFunc(slices.Clone(others), func(other candidate) bool { return !other.isReady() || n.rankOf(other, room) < minRank })
	isStranded := func(addr netip.Addr) bool {
		return !slices.ContainsFunc(takers, func(other candidate) bool { return slices.Contains(other.Addresses, addr) })
	}
	if slices.ContainsFunc(n.Addresses, isStranded) {
		return false
	}
	return slices.ContainsFunc(takers, func(other candidate) bool { return other.HasBGPSession || !n.HasBGPSession })
}
