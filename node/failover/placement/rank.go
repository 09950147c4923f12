package placement

import (
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/node/capability"
)

// ServesClients reports whether the node takes traffic. Unlike Ready, that includes an Ingress replica that the cluster rejects.
func (n Node) ServesClients() bool { return n.Capabilities.Has(capability.ServesClients) }

// MissesUpstream reports whether the node has that fault.
func (n Node) MissesUpstream() bool { return n.Faults&capability.MissesUpstream != 0 }

// FailsLocalCheck reports whether the node has that fault.
func (n Node) FailsLocalCheck() bool { return n.Faults&capability.FailsLocalCheck != 0 }

// HasFault reports whether the node serves badly, or cannot follow the cluster's decisions.
func (n Node) HasFault() bool {
	return n.Faults.Reason() != "" || !n.Capabilities.Has(capability.Current)
}

// isOverloaded reports whether the node cannot accept because of its clients, which may overload the next node too.
func (n Node) isOverloaded() bool {
	const overloaded = capability.CannotAccept | capability.Full
	return n.Faults&overloaded == overloaded
}

// ServesNobody reports whether no client can connect to the node, for another reason than overload.
func (n Node) ServesNobody() bool {
	return n.Faults&capability.NoClientLink != 0 || (n.Faults&capability.CannotAccept != 0 && !n.isOverloaded())
}

func (n Node) isMoreOutdatedThan(other Node) bool {
	return (n.Faults&^other.Faults)&capability.Outdated != 0
}

// Rank says how another node compares with this one.
type Rank int

// The values of Rank.
const (
	RankLower Rank = iota // or each can do something that the other cannot
	RankEqual
	RankHigher
)

// Difference compares the upstreams that another node reaches with those that this one does.
type Difference struct {
	Gain       float64 // the use of the upstreams that only the other node reaches
	Cost       float64 // that of those which only this node reaches
	SharesLoss bool    // it misses an upstream that this node misses
	IsIdle     bool    // it has had no clients lately
}

// Candidate is another node that might take this one's traffic.
type Candidate struct {
	Node
	Difference
}

// rankOf compares another node with n. The first criterion in which they differ decides. hasRoom says whether the cluster could take
// the clients of its full nodes.
func (n Node) rankOf(other Candidate, hasRoom bool) Rank {
	if other.ServesNobody() {
		return RankLower
	}
	reachesMore := Outweighs(other.Gain, other.Cost)
	reachesLess := other.Cost > 0 && !reachesMore
	canRelieve := hasRoom && other.Faults&capability.Full == 0
	own := n.Capabilities & capability.Current
	theirs := other.Capabilities & capability.Current
	for _, criterion := range []struct{ isWorse, isBetter bool }{
		{isBetter: n.ServesNobody()},
		{isWorse: other.FailsLocalCheck() && !n.FailsLocalCheck(), isBetter: n.FailsLocalCheck() && !other.FailsLocalCheck()},
		{isWorse: reachesLess || other.isMoreOutdatedThan(n), isBetter: reachesMore || n.isMoreOutdatedThan(other.Node)},
		{isWorse: other.isOverloaded(), isBetter: n.isOverloaded() && canRelieve},
		{isWorse: !theirs.Has(own), isBetter: !own.Has(theirs) && !other.IsUnproven},
	} {
		switch {
		case criterion.isWorse:
			return RankLower
		case criterion.isBetter:
			return RankHigher
		}
	}
	return RankEqual
}

// hasRoom reports whether at least as many nodes have room as are full, counting this one as full. Overload therefore never takes more than
// half of the nodes out of service.
func hasRoom(others []Candidate) bool {
	withRoom, full := 0, 1
	for _, other := range others {
		if other.Faults&capability.Full != 0 {
			full++
		} else if other.ServesClients() {
			withRoom++
		}
	}
	return withRoom >= full
}

// CanLeaveTrafficTo reports whether some of the other nodes are ready, have at least minRank, and together can hold all of n's virtual
// IPs and replace its routes.
func (n Node) CanLeaveTrafficTo(others []Candidate, minRank Rank) bool {
	room := hasRoom(others)
	takers := slices.DeleteFunc(slices.Clone(others), func(other Candidate) bool { return !other.ServesClients() || n.rankOf(other, room) < minRank })
	isStranded := func(addr netip.Addr) bool {
		return !slices.ContainsFunc(takers, func(other Candidate) bool {
			claim, canHold := other.Claim(addr)
			return canHold && !claim.IsLastResort()
		})
	}
	if slices.ContainsFunc(n.VirtualIPs(), isStranded) {
		return false
	}
	return slices.ContainsFunc(takers, func(other Candidate) bool { return other.HasBGPSession || !n.HasBGPSession })
}

// Outweighs reports whether one loss is clearly greater than another. A move cuts connections, so a small difference is no reason for one.
func Outweighs(loss, other float64) bool { return loss > 2*other }
