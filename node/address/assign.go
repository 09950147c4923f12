package address

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"maps"
	"net/netip"
	"slices"
)

// Node is a cluster member with its claims on virtual IPs.
type Node struct {
	ID             string
	Name           string
	NotReadyReason string // for log messages
	Alive          bool
	Ready          bool // accepts clients
	Claims         []Claim
}

// Assign chooses a node for each address that some ready node can hold. It depends only on the nodes' claims, so all
// nodes with the same view compute the same result:
//
//   - a preferred node holds its address;
//   - otherwise an address stays with its holder;
//   - an address without a holder goes to the node that has the fewest;
//   - while a node has at least two more than another, one of them moves.
func Assign(nodes []Node) map[netip.Addr]string {
	p := plan{candidates: map[netip.Addr][]string{}, owner: map[netip.Addr]string{}, load: map[string]int{}, pinned: map[netip.Addr]bool{}}
	holders, preferred := map[netip.Addr][]string{}, map[netip.Addr][]string{}
	for i := range nodes {
		n := &nodes[i]
		if !n.Ready {
			continue
		}
		for _, c := range n.Claims {
			if c.Client {
				continue
			}
			p.candidates[c.Addr] = append(p.candidates[c.Addr], n.ID)
			if c.Holds {
				holders[c.Addr] = append(holders[c.Addr], n.ID)
			}
			if c.Preferred {
				preferred[c.Addr] = append(preferred[c.Addr], n.ID)
			}
		}
	}
	addrs := slices.SortedFunc(maps.Keys(p.candidates), netip.Addr.Compare)
	for _, a := range addrs {
		if list := preferred[a]; list != nil {
			p.assignLeastLoaded(a, list)
			p.pinned[a] = true
		} else if list := holders[a]; list != nil {
			p.assignLeastLoaded(a, list)
		}
	}
	for _, a := range addrs {
		if p.owner[a] == "" {
			p.assignLeastLoaded(a, p.candidates[a])
		}
	}
	for p.rebalanceOne(addrs) {
	}
	return p.owner
}

// plan is the working state of Assign.
type plan struct {
	candidates map[netip.Addr][]string // nodes that can hold each address
	owner      map[netip.Addr]string
	load       map[string]int // number of addresses assigned to each node
	pinned     map[netip.Addr]bool
}

// assignLeastLoaded assigns a to whichever of nodes has the fewest addresses.
func (p *plan) assignLeastLoaded(a netip.Addr, nodes []string) {
	id := slices.MinFunc(nodes, func(x, y string) int {
		return cmp.Or(cmp.Compare(p.load[x], p.load[y]), compareRanks(a, x, y))
	})
	if previous := p.owner[a]; previous != "" {
		p.load[previous]--
	}
	p.owner[a] = id
	p.load[id]++
}

// rebalanceOne moves one address to a node that has at least two fewer than its owner, and reports whether it did.
func (p *plan) rebalanceOne(addrs []netip.Addr) bool {
	best, gap := netip.Addr{}, 1
	for _, a := range addrs {
		if p.pinned[a] {
			continue
		}
		least := p.load[slices.MinFunc(p.candidates[a], func(x, y string) int { return cmp.Compare(p.load[x], p.load[y]) })]
		if d := p.load[p.owner[a]] - least; d > gap {
			best, gap = a, d
		}
	}
	if gap > 1 {
		p.assignLeastLoaded(best, p.candidates[best])
	}
	return gap > 1
}

// compareRanks orders nodes by a hash of the address and the node ID, so that ties spread addresses across nodes.
func compareRanks(a netip.Addr, x, y string) int {
	if x == y {
		return 0
	}
	rank := func(id string) []byte {
		sum := sha256.Sum256(append(a.AsSlice(), id...))
		return sum[:]
	}
	return bytes.Compare(rank(x), rank(y))
}
