package placement

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"maps"
	"net/netip"
	"slices"
)

// AssignVIPs chooses a node for each address that some ready node can hold. It depends only on the nodes' claims, so all
// nodes with the same view compute the same result:
//
//   - a node that waits after a failure counts only if there is no stable one, and one whose hook or link has failed only if all have;
//   - a preferred node holds its address;
//   - otherwise an address stays with its holder, and with a confirmed one if there are several;
//   - an address without a holder goes to the node that has the fewest;
//   - while a node has at least two more than another, the address that it acquired last moves. If the other node cannot
//     hold that one, none moves: the address is being added to the nodes one by one, and the older ones have the clients.
func AssignVIPs(nodes []Node) map[netip.Addr]string {
	p := vipAssignment{
		candidateNodes:        map[netip.Addr][]string{},
		ownerByAddr:           map[netip.Addr]string{},
		addrsByNode:           map[string][]netip.Addr{},
		pinnedToPreferredNode: map[netip.Addr]bool{},
	}
	holders := map[netip.Addr][]string{}
	unconfirmedHolders := map[netip.Addr][]string{}
	preferred := map[netip.Addr][]string{}
	highest := highestPriorities(nodes)
	for i := range nodes {
		n := &nodes[i]
		if !n.Ready {
			continue
		}
		for _, c := range n.Claims {
			if c.IsNodeOwnAddr || c.priority() < highest[c.Addr] {
				continue
			}
			p.candidateNodes[c.Addr] = append(p.candidateNodes[c.Addr], n.ID)
			if c.Held && c.Unconfirmed {
				unconfirmedHolders[c.Addr] = append(unconfirmedHolders[c.Addr], n.ID)
			} else if c.Held {
				holders[c.Addr] = append(holders[c.Addr], n.ID)
			}
			if c.NodeIsPreferred && !c.IsLastResort() {
				preferred[c.Addr] = append(preferred[c.Addr], n.ID)
			}
		}
	}
	addrs := slices.SortedFunc(maps.Keys(p.candidateNodes), netip.Addr.Compare)
	for _, a := range addrs {
		if list := preferred[a]; list != nil {
			p.assignLeastLoaded(a, list)
			p.pinnedToPreferredNode[a] = true
		} else if list := holders[a]; list != nil {
			p.assignLeastLoaded(a, list)
		} else if list := unconfirmedHolders[a]; list != nil {
			p.assignLeastLoaded(a, list)
		}
	}
	for _, n := range nodes {
		position := func(a netip.Addr) int {
			return slices.IndexFunc(n.Claims, func(c Claim) bool { return c.Addr == a })
		}
		slices.SortFunc(p.addrsByNode[n.ID], func(a, b netip.Addr) int { return cmp.Compare(position(a), position(b)) })
	}
	for _, a := range addrs {
		if p.ownerByAddr[a] == "" {
			p.assignLeastLoaded(a, p.candidateNodes[a])
		}
	}
	for p.rebalanceOne(addrs) {
	}
	return p.ownerByAddr
}

// claimPriority orders the nodes that can hold an address.
type claimPriority int

const (
	priorityLastResort claimPriority = iota
	priorityWaiting
	priorityNormal
)

func (c Claim) priority() claimPriority {
	switch {
	case c.IsLastResort():
		return priorityLastResort
	case c.Waiting:
		return priorityWaiting
	}
	return priorityNormal
}

// highestPriorities returns the highest priority of a ready node for each address.
func highestPriorities(nodes []Node) map[netip.Addr]claimPriority {
	found := map[netip.Addr]claimPriority{}
	for _, n := range nodes {
		for _, c := range n.Claims {
			if n.Ready && !c.IsNodeOwnAddr {
				found[c.Addr] = max(found[c.Addr], c.priority())
			}
		}
	}
	return found
}

// vipAssignment is the working state of AssignVIPs.
type vipAssignment struct {
	candidateNodes        map[netip.Addr][]string // nodes that can hold each virtual IP
	ownerByAddr           map[netip.Addr]string
	addrsByNode           map[string][]netip.Addr // the addresses assigned to each node, newest last
	pinnedToPreferredNode map[netip.Addr]bool
}

// assignLeastLoaded assigns virtual IP a to whichever of nodes has the fewest virtual IPs.
func (p *vipAssignment) assignLeastLoaded(a netip.Addr, nodes []string) {
	id := slices.MinFunc(nodes, func(x, y string) int {
		return cmp.Or(cmp.Compare(len(p.addrsByNode[x]), len(p.addrsByNode[y])), compareByHash(a, x, y))
	})
	if previous := p.ownerByAddr[a]; previous != "" {
		p.addrsByNode[previous] = slices.DeleteFunc(p.addrsByNode[previous], func(other netip.Addr) bool { return other == a })
	}
	p.ownerByAddr[a] = id
	p.addrsByNode[id] = append(p.addrsByNode[id], a)
}

// isMovable reports whether a is its owner's newest address, apart from those that prefer that node.
func (p *vipAssignment) isMovable(a netip.Addr) bool {
	for _, newest := range slices.Backward(p.addrsByNode[p.ownerByAddr[a]]) {
		if !p.pinnedToPreferredNode[newest] {
			return newest == a
		}
	}
	return false
}

// rebalanceOne moves one virtual IP to a node that has at least two fewer virtual IPs than the current owner, and
// reports whether it moved one.
func (p *vipAssignment) rebalanceOne(addrs []netip.Addr) bool {
	best := netip.Addr{}
	gap := 1
	for _, a := range addrs {
		if !p.isMovable(a) {
			continue
		}
		leastLoaded := slices.MinFunc(p.candidateNodes[a], func(x, y string) int {
			return cmp.Compare(len(p.addrsByNode[x]), len(p.addrsByNode[y]))
		})
		if d := len(p.addrsByNode[p.ownerByAddr[a]]) - len(p.addrsByNode[leastLoaded]); d > gap {
			best = a
			gap = d
		}
	}
	if gap > 1 {
		p.assignLeastLoaded(best, p.candidateNodes[best])
	}
	return gap > 1
}

// compareByHash orders nodes by a hash of the address and the node ID, so that ties spread addresses across nodes.
func compareByHash(a netip.Addr, x, y string) int {
	if x == y {
		return 0
	}
	rank := func(id string) []byte {
		sum := sha256.Sum256(append(a.AsSlice(), id...))
		return sum[:]
	}
	return bytes.Compare(rank(x), rank(y))
}

// LastResort returns another node that would take an address if it were left alone, although it may not be ready now; or "".
func LastResort(addr netip.Addr, nodes []Node) string {
	for _, n := range nodes {
		_, canHold := n.Claim(addr)
		if staysUp := n.Alive && !n.IsLeaving; canHold && staysUp && !n.IsSelf {
			return n.ID
		}
	}
	return ""
}
