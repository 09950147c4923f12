package steerer

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"testing"
)

func numberedServers(n int) (servers []netip.Addr) {
	for i := range n {
		servers = append(servers, netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}))
	}
	return servers
}

func TestBucketsAreSharedEvenly(t *testing.T) {
	t.Parallel()
	for n := 1; n <= 64; n++ {
		counts := map[netip.Addr]int{}
		for _, server := range assignBuckets(numberedServers(n)) {
			counts[server]++
		}
		for _, server := range numberedServers(n) {
			if counts[server] < numBuckets/n || counts[server] > numBuckets/n+1 {
				t.Fatalf("one of %d servers has %d buckets", n, counts[server])
			}
		}
	}
}

func TestFewBucketsMoveBetweenRemainingServers(t *testing.T) {
	t.Parallel()
	servers := numberedServers(5)
	before := assignBuckets(servers)
	for i, leaver := range servers {
		moved := 0
		for bucket, server := range assignBuckets(slices.Delete(slices.Clone(servers), i, i+1)) {
			if before[bucket] != leaver && before[bucket] != server {
				moved++
			}
		}
		if moved > numBuckets/10 {
			t.Errorf("without %s, %d buckets of the others have moved", leaver, moved)
		}
	}
}

// Nodes of different versions must agree, whatever the order in which they know each other.
func TestBucketsAreStable(t *testing.T) {
	t.Parallel()
	servers := numberedServers(3)
	slices.Reverse(servers)
	const want = "939096f0a5ce5e9e"
	if got := fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, assignBuckets(servers)))); got != want {
		t.Errorf("the hash of the table is %s, want %s", got, want)
	}
}
