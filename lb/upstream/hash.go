package upstream

import (
	"hash/crc32"
	"strconv"
)

// keyHash is the `hash` balancing method without `consistent`. It maps a key to a peer as Perl's Cache::Memcached does:
// each retry hashes the key prefixed with the retry number and adds the result to the previous hash.
type keyHash struct{}

func (keyHash) prepare(g, _ *peerGroup) { g.methodState = newCumulativeWeights(g) }

func (keyHash) pick(g *peerGroup, a *PickArgs, now int64) int {
	if a.pickRetries > maxPickRetries || len(g.pickStates) < 2 || len(a.HashKey) == 0 {
		return roundRobin{}.pick(g, a, now)
	}
	if i := g.pickSticky(a, now); i >= 0 {
		return i
	}
	if !a.hashSeeded {
		a.hashSeeded = true
		a.hash = 0
		a.rehashes = 0
	}
	for table := g.methodState.(cumulativeWeights); ; {
		a.hash += memcachedHash(a.rehashes, a.HashKey)
		a.rehashes++
		i := table.findPeerIndex(int64(a.hash) % table.total())
		if s := &g.pickStates[i]; !a.triedPeers.has(i) && s.isAvailable(s.hotState, now) {
			return i
		}
		a.pickRetries++
		if a.pickRetries > maxPickRetries {
			return roundRobin{}.pick(g, a, now)
		}
	}
}

// memcachedHash returns the 15-bit Cache::Memcached hash of key for retry number n.
func memcachedHash(n uint32, key []byte) uint32 {
	var crc uint32
	if n > 0 {
		var digits [10]byte
		crc = crc32.ChecksumIEEE(strconv.AppendUint(digits[:0], uint64(n), 10))
	}
	return crc32.Update(crc, crc32.IEEETable, key) >> 16 & 0x7fff
}
