package upstream

import (
	"math"
	"math/bits"
	"time"
)

// unavailablePeerLoad is the load of a peer that cannot take the request.
const unavailablePeerLoad = math.MaxInt64

// expiresAfterOnePick is the validUntil value of a load that changes with every pick; see
// leastTime.updateInflightAverages.
const expiresAfterOnePick = -1

// maxLinearScanPeers is the largest group in which a pick scans every peer.
const maxLinearScanPeers = 32

// loadCalculator computes a peer's load for a balancing method that picks the peer with the lowest one.
type loadCalculator interface {
	// load returns the load of peer i at the given time (at, in ns), or unavailablePeerLoad. until is the time in ms at
	// which the result expires even if nothing happens to the peer; it is 0 if the load must be recomputed at the next
	// pick, or expiresAfterOnePick.
	load(g *peerGroup, i int, at int64) (load, until int64)
}

// peerLoadCache caches the loads of a group's peers between picks. A pick recomputes only the few that were passed to
// invalidate or have expired. It is guarded by the upstream's lock.
type peerLoadCache struct {
	calculator                loadCalculator
	peerLoads                 []int64 // cached load of each peer, by peer index
	validUntil                []int64 // when each entry of peerLoads expires, in ms; 0 if it is stale
	stalePeerIndexes          []int32 // peers whose load must be recomputed
	peersToRecomputeEveryPick []int32 // peers whose validUntil is or was expiresAfterOnePick
	nextExpiry                int64   // earliest validUntil; 0 if nothing is cached
	numUnavailable            int
	inActivePool              bool    // true if the cache belongs to the current pool and so receives invalidations
	tiedPeersBuf              []int32 // scratch space for indexes of equal loads
	followsRequests           bool    // the start and end of a request can change a cached load; false for plain round robin

	usesLoadIndex bool // the group is too large to scan, so picks use loadIndex
	loadIndex     peerLoadIndex
}

func newPeerLoadCache(of loadCalculator, states []*rrState) *peerLoadCache {
	n := len(states)
	return &peerLoadCache{
		calculator:                of,
		loadIndex:                 peerLoadIndex{rrStates: states},
		peerLoads:                 make([]int64, n),
		validUntil:                make([]int64, n),
		stalePeerIndexes:          make([]int32, 0, n),
		peersToRecomputeEveryPick: make([]int32, 0, n),
		tiedPeersBuf:              make([]int32, n),
	}
}

// invalidate marks the cached load of peer i as stale.
func (l *peerLoadCache) invalidate(i int32) {
	if l.validUntil[i] != 0 {
		l.validUntil[i] = 0
		l.stalePeerIndexes = append(l.stalePeerIndexes, i)
	}
}

// invalidateAll marks all cached loads as stale.
func (l *peerLoadCache) invalidateAll() {
	l.loadIndex.removeAllPeers()
	clear(l.validUntil)
	l.stalePeerIndexes = l.stalePeerIndexes[:0]
	l.peersToRecomputeEveryPick = l.peersToRecomputeEveryPick[:0]
	l.nextExpiry = 0
}

// update recomputes the stale and expired peer loads before a pick. Peers that the request has already tried count as
// unavailable.
func (l *peerLoadCache) update(g *peerGroup, a *PickArgs) {
	if !l.inActivePool {
		l.invalidateAll()
		g.copyWeightsFromLoadIndex()
	}
	_, drifts := l.calculator.(leastTime)
	l.usesLoadIndex = len(l.peerLoads) > maxLinearScanPeers && l.inActivePool && (g.equalWeights || !drifts)
	if l.usesLoadIndex && l.loadIndex.heapNodes == nil {
		l.loadIndex.init()
	}
	if a.triedPeers.n > 0 {
		l.invalidateTriedPeers(&a.triedPeers)
	}
	ms := a.Now / int64(time.Millisecond)
	if ms >= l.nextExpiry {
		l.updateAll(g, a, ms)
		return
	}
	dirty := l.stalePeerIndexes
	l.stalePeerIndexes = dirty[:0] // reusing the array is safe: appends during the loop only overwrite entries that were already read
	for _, i := range dirty {
		l.recompute(g, a, i)
	}
}

// updateAll recomputes all invalid and expired loads.
func (l *peerLoadCache) updateAll(g *peerGroup, a *PickArgs, ms int64) {
	l.stalePeerIndexes = l.stalePeerIndexes[:0]
	l.peersToRecomputeEveryPick = l.peersToRecomputeEveryPick[:0]
	l.nextExpiry = timeNever
	for i, until := range l.validUntil {
		if ms >= until {
			l.recompute(g, a, int32(i))
		} else {
			l.nextExpiry = min(l.nextExpiry, until)
		}
	}
}

func (l *peerLoadCache) recompute(g *peerGroup, a *PickArgs, i int32) {
	if _, isRoundRobin := l.calculator.(roundRobin); !isRoundRobin || l.usesLoadIndex || g.peers[i].maxConns != noLimit {
		l.followsRequests = true
	}
	load := int64(unavailablePeerLoad)
	until := int64(0)
	if !a.triedPeers.has(int(i)) {
		load, until = l.calculator.load(g, int(i), a.Now)
	}
	if load == unavailablePeerLoad {
		l.numUnavailable++
	}
	if l.peerLoads[i] == unavailablePeerLoad {
		l.numUnavailable--
	}
	l.validUntil[i] = until
	l.set(i, load)
	switch until {
	case 0:
		l.stalePeerIndexes = append(l.stalePeerIndexes, i)
	case expiresAfterOnePick:
		l.peersToRecomputeEveryPick = append(l.peersToRecomputeEveryPick, i)
	default:
		l.nextExpiry = min(l.nextExpiry, until)
	}
}

// set stores the load of peer i and updates its position in the index of least loaded peers.
func (l *peerLoadCache) set(i int32, load int64) {
	l.peerLoads[i] = load
	if l.usesLoadIndex {
		l.loadIndex.updatePeerLoad(i, load)
	}
}

// copyWeightsFromLoadIndex brings the peers' current round-robin weights up to date before a pick in g, a group of a
// pool that has been replaced. The active pool's peerLoadIndex may hold newer values; emptying it writes them back to
// the peers.
func (g *peerGroup) copyWeightsFromLoadIndex() {
	for _, r := range g.records {
		if l := r.loadCache; len(l.loadIndex.classes)+len(l.loadIndex.peersWithoutLoadClass) > 0 {
			l.invalidateAll()
		}
	}
}

// invalidateTriedPeers marks the cached loads of the peers in t, which the request has already tried, as stale. They are
// unavailable only to that request, so their loads must be recomputed both for it and for the next one.
func (l *peerLoadCache) invalidateTriedPeers(t *triedSet) {
	for w := range len(t.bits) + len(t.overflowBits) {
		for word := t.word(w); word != 0; word &= word - 1 {
			l.invalidate(int32(w<<6 + bits.TrailingZeros64(word)))
		}
	}
}

// minLoad returns the lowest load. Four independent accumulators let the CPU compare in parallel.
func (l *peerLoadCache) minLoad() int64 {
	rest := l.peerLoads
	a := int64(unavailablePeerLoad)
	b := int64(unavailablePeerLoad)
	c := int64(unavailablePeerLoad)
	d := int64(unavailablePeerLoad)
	for len(rest) >= 4 {
		a = min(a, rest[0])
		b = min(b, rest[1])
		c = min(c, rest[2])
		d = min(d, rest[3])
		rest = rest[4:]
	}
	for _, load := range rest {
		a = min(a, load)
	}
	return min(a, b, c, d)
}

// peersWithLoad returns the indexes of the peers with the given load, using a branch-free loop. The result is valid until
// the next call.
func (l *peerLoadCache) peersWithLoad(load int64) []int32 {
	equal := l.tiedPeersBuf[:len(l.peerLoads)]
	n := 0
	for i, is := range l.peerLoads {
		equal[n] = int32(i)
		next := n + 1
		if is != load {
			next = n
		}
		n = next
	}
	return equal[:n]
}
