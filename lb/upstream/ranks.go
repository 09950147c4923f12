package upstream

import (
	"math"
	"slices"
)

// This file makes a pick among 10,000 peers about as cheap as one among ten. It makes the same choices as the loops in
// roundrobin.go and leastloaded.go, which are used for groups of up to maxLinearScanPeers peers.

// peerLoadIndex finds the round-robin winner among the least loaded peers without scanning them. In each round, peers
// with equal load and weight all add the same amount to their current round-robin weight. They therefore form a class,
// which stores that increase once and keeps the peer with the highest current weight at the root of a heap. The few
// peers whose effective weight was lowered by failures add a varying amount and belong to no class. The index is
// guarded by the upstream's lock.
type peerLoadIndex struct {
	rrStates              []*rrState
	heapNodes             []heapNode          // each peer's heap node, by peer index; nil until first use
	classes               []equalLoadPeerHeap // peers grouped by load and weight; empty entries are reused
	peersWithoutLoadClass []int32             // peers in no equalLoadPeerHeap, because failures have lowered their effective weight
}

// equalLoadPeerHeap holds the peers with the same load and weight, in a heap ordered by current round-robin weight.
type equalLoadPeerHeap struct {
	load         int64
	weightOffset int64 // added to each member's relativeWeight to get its current round-robin weight
	weight       int32
	numPeers     int32
	heapRoot     int32
}

// heapNode is a peer's node in the pairing heap of its equalLoadPeerHeap, a max-heap by current round-robin weight.
type heapNode struct {
	relativeWeight      int64 // the peer's current round-robin weight minus its equalLoadPeerHeap's weightOffset
	classIndex          int32 // notInLoadIndex, noLoadClass, or an index into peerLoadIndex.classes
	firstChild          int32
	nextSibling         int32
	prevSiblingOrParent int32
}

const (
	noPeer         int32 = -1
	notInLoadIndex int32 = -1
	noLoadClass    int32 = -2
)

// init allocates a heapNode for every peer and marks it as not in the index.
func (r *peerLoadIndex) init() {
	r.heapNodes = make([]heapNode, len(r.rrStates))
	for i := range r.heapNodes {
		r.heapNodes[i].classIndex = notInLoadIndex
	}
}

// updatePeerLoad moves peer i to the equalLoadPeerHeap for its new load, or removes it from the index if it is unavailable.
func (r *peerLoadIndex) updatePeerLoad(i int32, load int64) {
	t := r.rrStates[i]
	fullWeight := t.effectiveWeight == t.weight
	if at := r.heapNodes[i].classIndex; at >= 0 && fullWeight && r.classes[at].load == load && r.classes[at].weight == t.weight {
		return
	}
	r.removePeer(i)
	switch {
	case load == unavailablePeerLoad:
	case fullWeight:
		at := r.findOrCreateClass(load, t.weight)
		c := &r.classes[at]
		r.heapNodes[i] = heapNode{
			relativeWeight:      t.currentWeight - c.weightOffset,
			classIndex:          at,
			firstChild:          noPeer,
			nextSibling:         noPeer,
			prevSiblingOrParent: noPeer,
		}
		c.numPeers++
		c.heapRoot = r.meld(c.heapRoot, i)
	default:
		r.heapNodes[i].classIndex = noLoadClass
		r.peersWithoutLoadClass = append(r.peersWithoutLoadClass, i)
	}
}

// findOrCreateClass returns the index of the equalLoadPeerHeap that holds the peers with this load and weight, creating it if
// needed.
func (r *peerLoadIndex) findOrCreateClass(load int64, weight int32) int32 {
	at := noPeer
	for i := range r.classes {
		c := &r.classes[i]
		if c.numPeers == 0 {
			at = int32(i)
		} else if c.load == load && c.weight == weight {
			return int32(i)
		}
	}
	if at == noPeer {
		at = int32(len(r.classes))
		r.classes = append(r.classes, equalLoadPeerHeap{})
	}
	r.classes[at] = equalLoadPeerHeap{load: load, weight: weight, heapRoot: noPeer}
	return at
}

// removePeer removes peer i and writes its current weight back to its rrState.
func (r *peerLoadIndex) removePeer(i int32) {
	if r.heapNodes == nil {
		return
	}
	switch at := r.heapNodes[i].classIndex; at {
	case notInLoadIndex:
		return
	case noLoadClass:
		n := slices.Index(r.peersWithoutLoadClass, i)
		last := len(r.peersWithoutLoadClass) - 1
		r.peersWithoutLoadClass[n] = r.peersWithoutLoadClass[last]
		r.peersWithoutLoadClass = r.peersWithoutLoadClass[:last]
	default:
		c := &r.classes[at]
		r.rrStates[i].currentWeight = r.heapNodes[i].relativeWeight + c.weightOffset
		r.removeFromHeap(c, i)
		c.numPeers--
	}
	r.heapNodes[i].classIndex = notInLoadIndex
}

func (r *peerLoadIndex) removeAllPeers() {
	if len(r.classes)+len(r.peersWithoutLoadClass) == 0 {
		return
	}
	for i := range r.heapNodes {
		p := &r.heapNodes[i]
		if p.classIndex >= 0 {
			r.rrStates[i].currentWeight = p.relativeWeight + r.classes[p.classIndex].weightOffset
		}
		p.classIndex = notInLoadIndex
	}
	r.classes = r.classes[:0]
	r.peersWithoutLoadClass = r.peersWithoutLoadClass[:0]
}

func (r *peerLoadIndex) currentWeight(i int) int64 {
	if r.heapNodes != nil && r.heapNodes[i].classIndex >= 0 {
		return r.heapNodes[i].relativeWeight + r.classes[r.heapNodes[i].classIndex].weightOffset
	}
	return r.rrStates[i].currentWeight
}

// minLoad returns the lowest load and, if only one peer has it, that peer.
func (r *peerLoadIndex) minLoad(loads []int64) (load int64, only int32) {
	load = unavailablePeerLoad
	only = noPeer
	for i := range r.classes {
		c := &r.classes[i]
		if c.numPeers == 0 || c.load > load {
			continue
		}
		if c.load < load && c.numPeers == 1 {
			only = c.heapRoot
		} else {
			only = noPeer
		}
		load = c.load
	}
	for _, i := range r.peersWithoutLoadClass {
		if loads[i] < load {
			load = loads[i]
			only = i
		} else if loads[i] == load {
			only = noPeer
		}
	}
	return load, only
}

// leastLoaded returns the index of the peer with the lowest load, or -1 if none is available. Ties are broken by round
// robin; without a tie, round-robin weights do not change.
func (r *peerLoadIndex) leastLoaded(loads []int64) int {
	load, only := r.minLoad(loads)
	if load == unavailablePeerLoad || only != noPeer {
		return int(only)
	}
	best, total := r.advanceRoundRobin(load, loads)
	r.subtractWeight(best, total)
	return best
}

// advanceRoundRobin runs one round-robin step over the peers with the given load. It returns the winner, or -1, and the total
// weight to subtract from it.
func (r *peerLoadIndex) advanceRoundRobin(load int64, loads []int64) (best int, total int64) {
	first := noPeer
	lead := int64(math.MinInt64)
	ahead := func(i int32, current int64) {
		if current > lead || (current == lead && i < first) {
			first = i
			lead = current
		}
	}
	for i := range r.classes {
		if c := &r.classes[i]; c.load == load && c.numPeers > 0 {
			c.weightOffset += int64(c.weight)
			total += int64(c.weight) * int64(c.numPeers)
			ahead(c.heapRoot, r.heapNodes[c.heapRoot].relativeWeight+c.weightOffset)
		}
	}
	for n := len(r.peersWithoutLoadClass) - 1; n >= 0; n-- { // iterate backwards, because peers whose effective weight has recovered are removed from the slice
		i := r.peersWithoutLoadClass[n]
		if loads[i] != load {
			continue
		}
		t := r.rrStates[i]
		weight, current := t.advance()
		total += weight
		ahead(i, current)
		if t.effectiveWeight == t.weight {
			r.updatePeerLoad(i, load)
		}
	}
	return int(first), total
}

// subtractWeight lowers the current round-robin weight of peer i, which has just been picked, by total.
func (r *peerLoadIndex) subtractWeight(i int, total int64) {
	if r.heapNodes == nil || r.heapNodes[i].classIndex < 0 {
		r.rrStates[i].currentWeight -= total
		return
	}
	p := &r.heapNodes[i]
	c := &r.classes[p.classIndex]
	r.removeFromHeap(c, int32(i))
	p.relativeWeight -= total
	p.firstChild = noPeer
	p.nextSibling = noPeer
	p.prevSiblingOrParent = noPeer
	c.heapRoot = r.meld(c.heapRoot, int32(i))
}

// removeFromHeap deletes peer i from the heap of class c.
func (r *peerLoadIndex) removeFromHeap(c *equalLoadPeerHeap, i int32) {
	p := &r.heapNodes[i]
	rest := r.mergeSiblingHeaps(p.firstChild)
	if c.heapRoot == i {
		c.heapRoot = rest
		return
	}
	if before := &r.heapNodes[p.prevSiblingOrParent]; before.firstChild == i {
		before.firstChild = p.nextSibling
	} else {
		before.nextSibling = p.nextSibling
	}
	if p.nextSibling != noPeer {
		r.heapNodes[p.nextSibling].prevSiblingOrParent = p.prevSiblingOrParent
	}
	c.heapRoot = r.meld(c.heapRoot, rest)
}

// mergeSiblingHeaps merges a list of heaps into one: first pairwise, then from last to first, which keeps the heap shallow.
func (r *peerLoadIndex) mergeSiblingHeaps(list int32) (top int32) {
	pairs := noPeer
	for list != noPeer {
		one := list
		other := r.heapNodes[list].nextSibling
		list = noPeer
		if other != noPeer {
			list = r.heapNodes[other].nextSibling
		}
		pair := r.meld(one, other)
		r.heapNodes[pair].nextSibling = pairs
		pairs = pair
	}
	top = noPeer
	for pairs != noPeer {
		next := r.heapNodes[pairs].nextSibling
		top = r.meld(top, pairs)
		pairs = next
	}
	return top
}

// meld merges two heaps and returns the root.
func (r *peerLoadIndex) meld(a, b int32) int32 {
	switch {
	case a == noPeer:
		return b
	case b == noPeer:
		return a
	}
	p := &r.heapNodes[a]
	q := &r.heapNodes[b]
	if q.relativeWeight > p.relativeWeight || (q.relativeWeight == p.relativeWeight && b < a) {
		a, b, p, q = b, a, q, p
	}
	if p.firstChild != noPeer {
		r.heapNodes[p.firstChild].prevSiblingOrParent = b
	}
	q.nextSibling = p.firstChild
	q.prevSiblingOrParent = a
	p.firstChild = b
	return a
}
