package upstream

import (
	"math"
	"math/bits"
	"time"
)

// unavailable is the load of a peer that cannot take the request.
const unavailable = math.MaxInt64

// aging is a validUntil value for a load that changes with every pick; see leastTime.updateAging.
const aging = -1

// maxUnranked is the largest group in which a pick scans every peer.
const maxUnranked = 32

// loader is a balancing method that compares loads.
type loader interface {
	// load returns the load of the peer at index i at time at (ns), or unavailable. until is the time in ms at which
	// the load expires even without an event, 0 if it expires at the next pick, or aging.
	load(g *group, i int, at int64) (load, until int64)
}

// loadCache caches the loads of a group's peers between picks. Few of them change: those passed to invalidate and those
// whose value has expired. It is guarded by the upstream's lock.
type loadCache struct {
	loader         loader
	values         []int64 // by peer index
	validUntil     []int64 // expiry of each value, in ms; 0 if invalid
	dirty          []int32 // indexes of invalid values
	aging          []int32 // indexes whose validUntil is or was aging
	nextExpiry     int64   // earliest validUntil; 0 if nothing is cached
	numUnavailable int
	active         bool    // belongs to the current pool and so receives invalidations
	equal          []int32 // scratch space for indexes of equal loads

	ranked bool // the group is large, and ranks holds all available peers
	ranks  rankIndex
}

func newLoadCache(of loader, turns []*rrState) *loadCache {
	n := len(turns)
	return &loadCache{loader: of, ranks: rankIndex{rr: turns}, values: make([]int64, n), validUntil: make([]int64, n), dirty: make([]int32, 0, n), aging: make([]int32, 0, n), equal: make([]int32, n)}
}

// invalidate marks the cached load of peer i as stale.
func (l *loadCache) invalidate(i int32) {
	if l.validUntil[i] != 0 {
		l.validUntil[i] = 0
		l.dirty = append(l.dirty, i)
	}
}

// invalidateAll marks all cached loads as stale.
func (l *loadCache) invalidateAll() {
	l.ranks.unrankAll()
	clear(l.validUntil)
	l.dirty, l.aging, l.nextExpiry = l.dirty[:0], l.aging[:0], 0
}

// update brings the cache up to date for a request. Peers that it has tried count as unavailable.
func (l *loadCache) update(g *group, a *PickArgs) {
	if !l.active {
		l.invalidateAll()
		g.flushRanks()
	}
	_, drifts := l.loader.(leastTime)
	l.ranked = len(l.values) > maxUnranked && l.active && (g.equalWeights || !drifts)
	if l.ranked && l.ranks.nodes == nil {
		l.ranks.init()
	}
	if a.tried.n > 0 {
		l.invalidateTried(&a.tried)
	}
	ms := a.Now / int64(time.Millisecond)
	if ms >= l.nextExpiry {
		l.updateAll(g, a, ms)
		return
	}
	dirty := l.dirty
	l.dirty = dirty[:0] // appends only overwrite entries that were already read
	for _, i := range dirty {
		l.recompute(g, a, i)
	}
}

// updateAll recomputes all invalid and expired loads.
func (l *loadCache) updateAll(g *group, a *PickArgs, ms int64) {
	l.dirty, l.aging, l.nextExpiry = l.dirty[:0], l.aging[:0], never
	for i, until := range l.validUntil {
		if ms >= until {
			l.recompute(g, a, int32(i))
		} else {
			l.nextExpiry = min(l.nextExpiry, until)
		}
	}
}

// recompute computes the load of peer i.
func (l *loadCache) recompute(g *group, a *PickArgs, i int32) {
	load, until := int64(unavailable), int64(0)
	if !a.tried.has(int(i)) {
		load, until = l.loader.load(g, int(i), a.Now)
	}
	if load == unavailable {
		l.numUnavailable++
	}
	if l.values[i] == unavailable {
		l.numUnavailable--
	}
	l.validUntil[i] = until
	l.set(i, load)
	switch until {
	case 0:
		l.dirty = append(l.dirty, i)
	case aging:
		l.aging = append(l.aging, i)
	default:
		l.nextExpiry = min(l.nextExpiry, until)
	}
}

// set stores the load of peer i and updates its rank.
func (l *loadCache) set(i int32, load int64) {
	l.values[i] = load
	if l.ranked {
		l.ranks.rank(i, load)
	}
}

// flushRanks writes the current weights held by the active group's rank index back to the peers, so that an outdated
// group g can read them.
func (g *group) flushRanks() {
	for _, r := range g.records {
		if l := r.loads; len(l.ranks.classes)+len(l.ranks.classless) > 0 {
			l.invalidateAll()
		}
	}
}

// invalidateTried forces the loads of tried peers to be recomputed now and again for the next request.
func (l *loadCache) invalidateTried(t *triedSet) {
	for w := range len(t.bits) + len(t.more) {
		for word := t.word(w); word != 0; word &= word - 1 {
			l.invalidate(int32(w<<6 + bits.TrailingZeros64(word)))
		}
	}
}

// least returns the lowest load. Four independent accumulators let the CPU compare in parallel.
func (l *loadCache) least() int64 {
	rest := l.values
	a, b, c, d := int64(unavailable), int64(unavailable), int64(unavailable), int64(unavailable)
	for len(rest) >= 4 {
		a, b, c, d = min(a, rest[0]), min(b, rest[1]), min(c, rest[2]), min(d, rest[3])
		rest = rest[4:]
	}
	for _, load := range rest {
		a = min(a, load)
	}
	return min(a, b, c, d)
}

// indexesOf returns the indexes of the peers with the given load, using a branch-free loop. The result is valid until
// the next call.
func (l *loadCache) indexesOf(load int64) []int32 {
	equal, n := l.equal[:len(l.values)], 0
	for i, is := range l.values {
		equal[n] = int32(i)
		next := n + 1
		if is != load {
			next = n
		}
		n = next
	}
	return equal[:n]
}
