package search

import (
	"net/netip"
	"slices"
	"time"
)

// reconnectTime is how long two nodes may take to exchange messages after their link has returned.
const reconnectTime = 3 * time.Second

// offers tracks whether a holder can know that another node has connections to its address. It learns that from cluster messages.
type offers struct {
	holders map[string][]*node // by address, when they were last seen
	takenAt map[holding]time.Time
	outages map[[2]*node]pathOutage // of the messages between two nodes
}

type holding struct {
	node    *node
	address string
}

// updateOffers notes the new holders, and the nodes that are cut off from each other.
func (r *run) updateOffers() {
	o := &r.offers
	isFirst := o.holders == nil
	if isFirst {
		*o = offers{holders: map[string][]*node{}, takenAt: map[holding]time.Time{}, outages: map[[2]*node]pathOutage{}}
	}
	for _, address := range r.addresses {
		holders := r.nodesAt(address)
		for _, n := range without(holders, o.holders[address]) {
			if !isFirst {
				o.takenAt[holding{node: n, address: address}] = time.Now()
			}
		}
		o.holders[address] = holders
	}
	for _, a := range r.nodes {
		for _, b := range r.nodes {
			outage := o.outages[[2]*node{a, b}]
			isCut := slices.ContainsFunc(r.faults, func(f *fault) bool { return r.separates(f, a, b) })
			if isCut || outage.continues {
				outage.extend(time.Now())
			}
			outage.continues = isCut
			o.outages[[2]*node{a, b}] = outage
		}
	}
}

// separates reports whether a fault may stop the messages between two nodes.
func (r *run) separates(f *fault, a, b *node) bool {
	if f.provides&reachPeers == 0 || f.mode == "slow" || f.repairs == nil {
		return false
	}
	hasA := slices.Contains(f.nodes, a)
	hasB := slices.Contains(f.nodes, b)
	connectsItsNodes := (f.name == "peers" || f.name == "segment") && len(f.nodes) < len(r.nodes)
	return hasA != hasB || (hasA && !connectsItsNodes)
}

// mayLackOffer returns why another holder may not know of a connection's node: they have been cut off since that node began to serve the
// address, or since the holder started. The same goes for a node that has connections or a share, because the packets visit it.
func (r *run) mayLackOffer(c *connection) exception {
	isUnaware := func(holder *node) bool {
		outage := r.offers.outages[[2]*node{c.node, holder}]
		isInTime := func(event time.Time) bool { return event.Add(listTime).Before(outage.since) }
		wasInTouch := isInTime(c.takenAt) && isInTime(c.node.startedAt) && isInTime(holder.startedAt)
		isRecent := time.Since(outage.until) < reconnectTime+observeInterval // the next round sees the move
		return holder != c.node && !wasInTouch && isRecent
	}
	visited := r.nodesAt(c.address)
	if c.hasMoved || distributes(r.settings) {
		isVisited := func(n *node) bool {
			return (distributes(r.settings) && !n.drained) || len(n.Connections(netip.MustParseAddr(c.address))) > 0
		}
		visited = slices.Concat(visited, filter(r.running(), isVisited))
	}
	return exception("the new holder has had no message from its node").when(slices.ContainsFunc(visited, isUnaware))
}
