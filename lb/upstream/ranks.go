package upstream

import "math"

// This file makes a pick among 10,000 peers about as cheap as one among ten. It makes the same choices as the loops in
// roundrobin.go and leastloaded.go, which are used for groups of up to maxUnranked peers.

// rankIndex finds the round-robin winner among the least loaded peers without scanning them. Peers with equal load and
// weight gain the same amount in every round, so they form a class that stores the gain once and keeps its leader at
// the root of a heap. The few peers whose effective weight was lowered by failures gain a varying amount and belong to
// no class. It is guarded by the upstream's lock.
type rankIndex struct {
	rr        []*rrState
	nodes     []heapNode  // by peer index; nil until first use
	classes   []rankClass // empty classes are reused
	classless []int32     // peer indexes
}

// rankClass holds the peers with the same load and weight.
type rankClass struct {
	load   int64
	offset int64 // added to each member's current weight
	weight int32
	size   int32
	root   int32
}

// heapNode is a peer's node in its class's pairing heap, a max-heap by current weight.
type heapNode struct {
	current int64 // current weight minus the class's offset
	class   int32 // unranked, classless, or an index into classes
	child   int32 // first child
	next    int32 // next sibling
	prev    int32 // previous sibling, or the parent
}

const (
	noPeer    int32 = -1
	unranked  int32 = -1
	classless int32 = -2
)

// init allocates a node for every peer.
func (r *rankIndex) init() {
	r.nodes = make([]heapNode, len(r.rr))
	for i := range r.nodes {
		r.nodes[i].class = unranked
	}
}

// rank moves peer i to the class for load, or removes it if it is unavailable.
func (r *rankIndex) rank(i int32, load int64) {
	t := r.rr[i]
	fullWeight := t.effective == t.weight
	if at := r.nodes[i].class; at >= 0 && fullWeight && r.classes[at].load == load && r.classes[at].weight == t.weight {
		return
	}
	r.unrank(i)
	switch {
	case load == unavailable:
	case fullWeight:
		at := r.findClass(load, t.weight)
		c := &r.classes[at]
		r.nodes[i] = heapNode{current: t.current - c.offset, class: at, child: noPeer, next: noPeer, prev: noPeer}
		c.size++
		c.root = r.meld(c.root, i)
	default:
		r.nodes[i].class = classless
		r.classless = append(r.classless, i)
	}
}

// findClass returns the class for load and weight, creating it if needed.
func (r *rankIndex) findClass(load int64, weight int32) int32 {
	at := noPeer
	for i := range r.classes {
		c := &r.classes[i]
		if c.size == 0 {
			at = int32(i)
		} else if c.load == load && c.weight == weight {
			return int32(i)
		}
	}
	if at == noPeer {
		at = int32(len(r.classes))
		r.classes = append(r.classes, rankClass{})
	}
	r.classes[at] = rankClass{load: load, weight: weight, root: noPeer}
	return at
}

// unrank removes peer i and writes its current weight back to its rrState.
func (r *rankIndex) unrank(i int32) {
	if r.nodes == nil {
		return
	}
	switch at := r.nodes[i].class; at {
	case unranked:
		return
	case classless:
		for n, other := range r.classless {
			if other == i {
				r.classless[n] = r.classless[len(r.classless)-1]
				r.classless = r.classless[:len(r.classless)-1]
				break
			}
		}
	default:
		c := &r.classes[at]
		r.rr[i].current = r.nodes[i].current + c.offset
		r.remove(c, i)
		c.size--
	}
	r.nodes[i].class = unranked
}

// unrankAll unranks every peer.
func (r *rankIndex) unrankAll() {
	if len(r.classes)+len(r.classless) == 0 {
		return
	}
	for i := range r.nodes {
		p := &r.nodes[i]
		if p.class >= 0 {
			r.rr[i].current = p.current + r.classes[p.class].offset
		}
		p.class = unranked
	}
	r.classes, r.classless = r.classes[:0], r.classless[:0]
}

// current returns the current weight of peer i.
func (r *rankIndex) current(i int) int64 {
	if r.nodes != nil && r.nodes[i].class >= 0 {
		return r.nodes[i].current + r.classes[r.nodes[i].class].offset
	}
	return r.rr[i].current
}

// least returns the lowest load and, if only one peer has it, that peer.
func (r *rankIndex) least(loads []int64) (load int64, only int32) {
	load, only = unavailable, noPeer
	for i := range r.classes {
		c := &r.classes[i]
		if c.size == 0 || c.load > load {
			continue
		}
		if c.load < load && c.size == 1 {
			only = c.root
		} else {
			only = noPeer
		}
		load = c.load
	}
	for _, i := range r.classless {
		if loads[i] < load {
			load, only = loads[i], i
		} else if loads[i] == load {
			only = noPeer
		}
	}
	return load, only
}

// leastLoaded picks among the peers with the lowest load, or returns -1. Without a tie, no weights change.
func (r *rankIndex) leastLoaded(loads []int64) int {
	load, only := r.least(loads)
	if load == unavailable || only != noPeer {
		return int(only)
	}
	best, total := r.advance(load, loads)
	r.subtractWeight(best, total)
	return best
}

// advance runs one round-robin step over the peers with the given load. It returns the winner, or -1, and the total
// weight to subtract from it.
func (r *rankIndex) advance(load int64, loads []int64) (best int, total int64) {
	first, lead := noPeer, int64(math.MinInt64)
	ahead := func(i int32, current int64) {
		if current > lead || current == lead && i < first {
			first, lead = i, current
		}
	}
	for i := range r.classes {
		if c := &r.classes[i]; c.load == load && c.size > 0 {
			c.offset += int64(c.weight)
			total += int64(c.weight) * int64(c.size)
			ahead(c.root, r.nodes[c.root].current+c.offset)
		}
	}
	for n := len(r.classless) - 1; n >= 0; n-- { // backwards, because recovered peers are removed
		i := r.classless[n]
		if loads[i] != load {
			continue
		}
		t := r.rr[i]
		weight, current := t.advance()
		total += weight
		ahead(i, current)
		if t.effective == t.weight {
			r.rank(i, load)
		}
	}
	return int(first), total
}

// subtractWeight lowers the current weight of peer i by total.
func (r *rankIndex) subtractWeight(i int, total int64) {
	if r.nodes == nil || r.nodes[i].class < 0 {
		r.rr[i].current -= total
		return
	}
	p := &r.nodes[i]
	c := &r.classes[p.class]
	r.remove(c, int32(i))
	p.current -= total
	p.child, p.next, p.prev = noPeer, noPeer, noPeer
	c.root = r.meld(c.root, int32(i))
}

// remove deletes peer i from the heap of class c.
func (r *rankIndex) remove(c *rankClass, i int32) {
	p := &r.nodes[i]
	rest := r.mergePairs(p.child)
	if c.root == i {
		c.root = rest
		return
	}
	if before := &r.nodes[p.prev]; before.child == i {
		before.child = p.next
	} else {
		before.next = p.next
	}
	if p.next != noPeer {
		r.nodes[p.next].prev = p.prev
	}
	c.root = r.meld(c.root, rest)
}

// mergePairs merges a list of heaps into one: first pairwise, then from last to first, which keeps the heap shallow.
func (r *rankIndex) mergePairs(list int32) (top int32) {
	pairs := noPeer
	for list != noPeer {
		one, other := list, r.nodes[list].next
		if list = noPeer; other != noPeer {
			list = r.nodes[other].next
		}
		pair := r.meld(one, other)
		r.nodes[pair].next = pairs
		pairs = pair
	}
	top = noPeer
	for pairs != noPeer {
		next := r.nodes[pairs].next
		top = r.meld(top, pairs)
		pairs = next
	}
	return top
}

// meld merges two heaps and returns the root.
func (r *rankIndex) meld(a, b int32) int32 {
	switch {
	case a == noPeer:
		return b
	case b == noPeer:
		return a
	}
	p, q := &r.nodes[a], &r.nodes[b]
	if q.current > p.current || q.current == p.current && b < a {
		a, b, p, q = b, a, q, p
	}
	if p.child != noPeer {
		r.nodes[p.child].prev = b
	}
	q.next, q.prev, p.child = p.child, a, b
	return a
}
