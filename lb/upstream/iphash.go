package upstream

import (
	"net/netip"
	"sort"
)

// ipHash picks a peer by client address: the first three bytes for IPv4, the whole address for IPv6.
type ipHash struct{}

const (
	ipHashSeed = 89
	ipHashMod  = 6271
)

func (ipHash) prepare(g, _ *group) { g.table = newWeightRanges(g) }

func (ipHash) pick(g *group, a *PickArgs, now int64) int {
	if a.rounds > maxRounds || len(g.slots) < 2 {
		return roundRobin{}.pick(g, a, now)
	}
	if i := g.pickBound(a, now); i >= 0 {
		return i
	}
	if !a.seeded {
		a.seeded, a.hash = true, ipHashSeed
	}
	h := a.hash
	for table := g.table.(weightRanges); ; {
		h = mixAddr(h, a.Client)
		i := table.find(int64(h) % g.totalWeight)
		if s := &g.slots[i]; !a.tried.has(i) && s.isAvailable(s.hot, now) {
			a.hash = h
			return i
		}
		if a.rounds++; a.rounds > maxRounds {
			return roundRobin{}.pick(g, a, now)
		}
	}
}

// mixAddr mixes the significant bytes of addr into h. Unix socket clients have no address and count as 0.0.0.
func mixAddr(h uint32, addr netip.Addr) uint32 {
	var b [16]byte
	n := 3
	switch {
	case addr.Is4():
		v4 := addr.As4()
		copy(b[:], v4[:])
	case addr.IsValid():
		b, n = addr.As16(), 16
	}
	for _, c := range b[:n] {
		h = (h*113 + uint32(c)) % ipHashMod
	}
	return h
}

// weightRanges holds the cumulative weights of a group's peers: element i is the end of peer i's range.
type weightRanges []int64

func newWeightRanges(g *group) weightRanges {
	s := make(weightRanges, len(g.slots))
	var end int64
	for i := range g.slots {
		end += int64(g.slots[i].weight)
		s[i] = end
	}
	return s
}

// find returns the index of the peer whose range contains w.
func (s weightRanges) find(w int64) int {
	if i := int(w * int64(len(s)) / s[len(s)-1]); w < s[i] && (i == 0 || w >= s[i-1]) {
		return i // always taken if the weights are equal
	}
	return sort.Search(len(s), func(i int) bool { return s[i] > w })
}
