package upstream

import "math"

// This file makes a pick among 10,000 peers cost about as much as one among ten. Its
// choices are those of the loops in roundrobin.go and lightest.go, which groups of up
// to mostUnranked peers run instead.

// ranks finds whose turn it is among the peers with the least load, without
// looking at each of them. Peers of equal load and weight gain the same with
// every turn. They are a class, which notes that once, and of which the one that
// is ahead stands at the top. Peers whose effective weight was lowered by
// failures gain something else each time and stand alone; they are few. The
// upstream's lock guards it.
type ranks struct {
	turns   []*turn
	places  []standing // by position; nil before the first use
	classes []class    // those without members are used again
	alone   []int32    // positions
}

// class is the peers of one load and weight.
type class struct {
	load   int64
	gained int64 // to be added to what each member has
	weight int32
	size   int32
	top    int32
}

// standing is where a peer stands in its class, which is a pairing heap: no member
// is ahead of the one it stands under.
type standing struct {
	current int64 // weight of the turn, but for what the class has gained
	class   int32 // unranked, alone, or an index
	under   int32 // the first of those under it
	next    int32 // of those that stand under the same one
	before  int32 // of those, or the one that they stand under
}

const (
	nobody   int32 = -1
	unranked int32 = -1
	alone    int32 = -2
)

// begin makes room for all peers.
func (r *ranks) begin() {
	r.places = make([]standing, len(r.turns))
	for i := range r.places {
		r.places[i].class = unranked
	}
}

// rank puts the peer at position i where its load belongs, closed: nowhere.
func (r *ranks) rank(i int32, load int64) {
	t := r.turns[i]
	whole := t.effective == t.weight
	if at := r.places[i].class; at >= 0 && whole && r.classes[at].load == load && r.classes[at].weight == t.weight {
		return
	}
	r.leave(i)
	switch {
	case load == closed:
	case whole:
		at := r.find(load, t.weight)
		c := &r.classes[at]
		r.places[i] = standing{current: t.current - c.gained, class: at, under: nobody, next: nobody, before: nobody}
		c.size++
		c.top = r.meld(c.top, i)
	default:
		r.places[i].class = alone
		r.alone = append(r.alone, i)
	}
}

// find returns the class of a load and weight, perhaps a new one.
func (r *ranks) find(load int64, weight int32) int32 {
	at := nobody
	for i := range r.classes {
		c := &r.classes[i]
		if c.size == 0 {
			at = int32(i)
		} else if c.load == load && c.weight == weight {
			return int32(i)
		}
	}
	if at == nobody {
		at = int32(len(r.classes))
		r.classes = append(r.classes, class{})
	}
	r.classes[at] = class{load: load, weight: weight, top: nobody}
	return at
}

// leave takes the peer at position i out. Its turn then says again what its
// current weight is.
func (r *ranks) leave(i int32) {
	if r.places == nil {
		return
	}
	switch at := r.places[i].class; at {
	case unranked:
		return
	case alone:
		for n, other := range r.alone {
			if other == i {
				r.alone[n] = r.alone[len(r.alone)-1]
				r.alone = r.alone[:len(r.alone)-1]
				break
			}
		}
	default:
		c := &r.classes[at]
		r.turns[i].current = r.places[i].current + c.gained
		r.remove(c, i)
		c.size--
	}
	r.places[i].class = unranked
}

// leaveAll does so with all peers.
func (r *ranks) leaveAll() {
	if len(r.classes)+len(r.alone) == 0 {
		return
	}
	for i := range r.places {
		p := &r.places[i]
		if p.class >= 0 {
			r.turns[i].current = p.current + r.classes[p.class].gained
		}
		p.class = unranked
	}
	r.classes, r.alone = r.classes[:0], r.alone[:0]
}

// current returns the current weight of the peer at position i.
func (r *ranks) current(i int) int64 {
	if r.places != nil && r.places[i].class >= 0 {
		return r.places[i].current + r.classes[r.places[i].class].gained
	}
	return r.turns[i].current
}

// least returns the least load, and the peer that has it if it is the only one.
func (r *ranks) least(loads []int64) (load int64, only int32) {
	load, only = closed, nobody
	for i := range r.classes {
		c := &r.classes[i]
		if c.size == 0 || c.load > load {
			continue
		}
		if c.load < load && c.size == 1 {
			only = c.top
		} else {
			only = nobody
		}
		load = c.load
	}
	for _, i := range r.alone {
		if loads[i] < load {
			load, only = loads[i], i
		} else if loads[i] == load {
			only = nobody
		}
	}
	return load, only
}

// lightest picks among the peers with the least load, -1: there are none. One
// that is alone with it pays nothing.
func (r *ranks) lightest(loads []int64) int {
	load, only := r.least(loads)
	if load == closed || only != nobody {
		return int(only)
	}
	best, total := r.turn(load, loads)
	r.pay(best, total)
	return best
}

// turn moves the weights of all peers of a load on by one and returns the one
// ahead, -1 for none, with the sum it has to pay.
func (r *ranks) turn(load int64, loads []int64) (best int, total int64) {
	first, lead := nobody, int64(math.MinInt64)
	ahead := func(i int32, current int64) {
		if current > lead || current == lead && i < first {
			first, lead = i, current
		}
	}
	for i := range r.classes {
		if c := &r.classes[i]; c.load == load && c.size > 0 {
			c.gained += int64(c.weight)
			total += int64(c.weight) * int64(c.size)
			ahead(c.top, r.places[c.top].current+c.gained)
		}
	}
	for n := len(r.alone) - 1; n >= 0; n-- { // those that have recovered leave
		i := r.alone[n]
		if loads[i] != load {
			continue
		}
		t := r.turns[i]
		weight, current := t.advance()
		total += weight
		ahead(i, current)
		if t.effective == t.weight {
			r.rank(i, load)
		}
	}
	return int(first), total
}

// pay takes from the current weight of the peer at position i.
func (r *ranks) pay(i int, total int64) {
	if r.places == nil || r.places[i].class < 0 {
		r.turns[i].current -= total
		return
	}
	p := &r.places[i]
	c := &r.classes[p.class]
	r.remove(c, int32(i))
	p.current -= total
	p.under, p.next, p.before = nobody, nobody, nobody
	c.top = r.meld(c.top, int32(i))
}

// remove takes a member out of the heap of its class.
func (r *ranks) remove(c *class, i int32) {
	p := &r.places[i]
	rest := r.gather(p.under)
	if c.top == i {
		c.top = rest
		return
	}
	if before := &r.places[p.before]; before.under == i {
		before.under = p.next
	} else {
		before.next = p.next
	}
	if p.next != nobody {
		r.places[p.next].before = p.before
	}
	c.top = r.meld(c.top, rest)
}

// gather makes one heap of a list of them: first of each two neighbours, then of
// all from the last to the first, which keeps heaps flat.
func (r *ranks) gather(list int32) (top int32) {
	pairs := nobody
	for list != nobody {
		one, other := list, r.places[list].next
		if list = nobody; other != nobody {
			list = r.places[other].next
		}
		pair := r.meld(one, other)
		r.places[pair].next = pairs
		pairs = pair
	}
	top = nobody
	for pairs != nobody {
		next := r.places[pairs].next
		top = r.meld(top, pairs)
		pairs = next
	}
	return top
}

// meld makes one heap of two and returns its top.
func (r *ranks) meld(a, b int32) int32 {
	switch {
	case a == nobody:
		return b
	case b == nobody:
		return a
	}
	p, q := &r.places[a], &r.places[b]
	if q.current > p.current || q.current == p.current && b < a {
		a, b, p, q = b, a, q, p
	}
	if p.under != nobody {
		r.places[p.under].before = b
	}
	q.next, q.before, p.under = p.under, a, b
	return a
}
