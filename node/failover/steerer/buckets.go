package steerer

import (
	"crypto/sha256"
	"math/rand/v2"
	"net/netip"
	"slices"
)

// numBuckets is divisible by most cluster sizes, so that their shares are equal.
const numBuckets = 240

// assignBuckets returns the server of each bucket. As in Maglev (NSDI 2016), the servers take turns at picking the free bucket that they
// prefer. Their shares therefore differ by at most one, and few buckets move between the others when a server joins or leaves.
//
// Nodes of other versions compute the same table, so the result must not change.
func assignBuckets(servers []netip.Addr) []netip.Addr {
	servers = slices.SortedFunc(slices.Values(servers), netip.Addr.Compare)
	preferences := make([][]int, len(servers))
	for i, server := range servers {
		preferences[i] = rand.New(rand.NewChaCha8(sha256.Sum256(server.AsSlice()))).Perm(numBuckets)
	}
	buckets := make([]netip.Addr, numBuckets)
	for turn := range numBuckets {
		i := turn % len(servers)
		for buckets[preferences[i][0]].IsValid() {
			preferences[i] = preferences[i][1:]
		}
		buckets[preferences[i][0]] = servers[i]
	}
	return buckets
}
