package upstream

import (
	"cmp"
	"net/netip"
	"sort"
)

// ipHash picks a peer by client address: the first three bytes for IPv4, the whole address for IPv6.
type ipHash struct{}

const (
	ipHashSeed = 89
	ipHashMod  = 6271
)

func (ipHash) prepare(g, _ *peerGroup) { g.methodState = newCumulativeWeights(g) }

func (ipHash) pick(g *peerGroup, a *PickArgs, now int64) int {
	if a.pickRetries > maxPickRetries || len(g.pickStates) < 2 {
		return roundRobin{}.pick(g, a, now)
	}
	if i := g.pickSticky(a, now); i >= 0 {
		return i
	}
	if !a.hashSeeded {
		a.hashSeeded = true
		a.hash = ipHashSeed
	}
	h := a.hash
	for table := g.methodState.(cumulativeWeights); ; {
		h = hashClientAddr(h, a.ClientAddr)
		i := table.findPeerIndex(int64(h) % table.total())
		if s := &g.pickStates[i]; !a.triedPeers.has(i) && s.isAvailable(s.hotState, now) {
			a.hash = h
			return i
		}
		a.pickRetries++
		if a.pickRetries > maxPickRetries {
			return roundRobin{}.pick(g, a, now)
		}
	}
}

// hashClientAddr mixes the significant bytes of addr into h. Unix socket clients have no address and count as 0.0.0.
func hashClientAddr(h uint32, addr netip.Addr) uint32 {
	var b [16]byte
	n := 3
	switch {
	case addr.Is4():
		v4 := addr.As4()
		copy(b[:], v4[:])
	case addr.IsValid():
		b = addr.As16()
		n = 16
	}
	for _, c := range b[:n] {
		h = (h*113 + uint32(c)) % ipHashMod
	}
	return h
}

// cumulativeWeights holds the cumulative weights of a group's listed peers: element i is the end of peer i's range.
type cumulativeWeights []int64

func newCumulativeWeights(g *peerGroup) cumulativeWeights {
	s := make(cumulativeWeights, cmp.Or(len(g.listedPeers()), len(g.pickStates))) // a group with peers needs a total above 0
	var end int64
	for i := range s {
		end += int64(g.pickStates[i].weight)
		s[i] = end
	}
	return s
}

func (s cumulativeWeights) total() int64 { return s[len(s)-1] }

// findPeerIndex returns the index of the peer that w, a value below the total weight, selects: the first whose
// cumulative weight exceeds w.
func (s cumulativeWeights) findPeerIndex(w int64) int {
	i := max(int(w*int64(len(s))/s[len(s)-1]), 0) // the product can overflow, which only makes the guess wrong
	if w < s[i] && (i == 0 || w >= s[i-1]) {
		return i // Fast path: the guess i, proportional to w, was right, as it always is if all weights are equal.
	}
	return sort.Search(len(s), func(i int) bool { return s[i] > w })
}
