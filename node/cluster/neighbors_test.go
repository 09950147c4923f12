package cluster

import (
	"fmt"
	"slices"
	"testing"

	"github.com/weir-lb/weir/node/transport"
)

func TestEveryNodeHasNeighborsWatchingIt(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		size               int
		isSound            func(id string) bool
		minCount, maxCount int
	}{
		{transport.MaxFullMeshPeers + 1, func(string) bool { return true }, transport.MaxFullMeshPeers, transport.MaxFullMeshPeers},
		{100, func(string) bool { return true }, neighborCount, neighborCount},
		{100, func(id string) bool { return id[2]%2 == 0 }, neighborCount, 2 * neighborCount},
		{100, func(string) bool { return false }, transport.MaxFullMeshPeers, transport.MaxFullMeshPeers},
	} {
		var ids []string
		for i := range tt.size {
			ids = append(ids, fmt.Sprintf("%03d", i))
		}
		watchers := map[string]int{}
		for i, self := range ids {
			for _, id := range selectNeighbors(self, slices.Concat(ids[:i], ids[i+1:]), tt.isSound) {
				watchers[id]++
			}
		}
		for _, id := range ids {
			if watchers[id] < tt.minCount || watchers[id] > tt.maxCount {
				t.Errorf("%d nodes: %s is the neighbor of %d, want %d to %d", tt.size, id, watchers[id], tt.minCount, tt.maxCount)
			}
		}
	}
}

func TestInterleaveTakesFromEachList(t *testing.T) {
	t.Parallel()
	got := interleave(nil, []string{"a", "b", "c"}, []string{"x", "a"})
	if want := []string{"a", "x", "b", "c"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
