package upstream

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"net/netip"
	"slices"
	"testing"

	"github.com/weir-lb/weir/config"
)

// ringConfig returns an upstream with consistent hashing and one server for each weight.
func ringConfig(weights ...int) Config {
	cfg := Config{Method: config.BalancingMethod{Kind: config.Hash, Consistent: true}}
	for i, weight := range weights {
		addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 80)
		s := Server{Name: addr.String(), Addrs: []Addr{{AddrPort: addr}}, ServerParams: config.DefaultServerParams()}
		s.Weight = weight
		cfg.Servers = append(cfg.Servers, s)
	}
	return cfg
}

func ringOf(p *Pool) *hashRing { return p.primary.methodState.(*hashRing) }

// serversOfKeys returns the index of the server that each of 10,000 keys maps to.
func serversOfKeys(p *Pool) (servers []int) {
	r := ringOf(p)
	for i := range 10_000 {
		at := r.findPointIndex(crc32.ChecksumIEEE(fmt.Append(nil, "/key/", i)))
		servers = append(servers, r.points[int(at)%len(r.points)].nameIndex())
	}
	return servers
}

func TestHugeWeightsNeedFewRingPoints(t *testing.T) {
	t.Parallel()
	for _, weights := range [][]int{{1_000_000}, {math.MaxInt32}, {1_000_000, 1}, {math.MaxInt32, math.MaxInt32, 7}, {125_000, 1}} {
		r := ringOf(mustPool(t, ringConfig(weights...), nil))
		if cap(r.points) > len(weights)*maxScaledPointsPerServer || slices.Min(r.numPointsPerServer) < 1 {
			t.Errorf("weights %v: %v points", weights, r.numPointsPerServer)
		}
	}
}

func TestRingSizeLimits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		servers, weight int
		scale           bool
		wantPoints      int64
	}{
		{servers: 2, weight: 62_500, wantPoints: 62_500 * pointsPerWeight},
		{servers: 1250, weight: 100, wantPoints: 100 * pointsPerWeight},
		{servers: 1251, weight: 100, wantPoints: 1000},
		{servers: 200_000, weight: 1, wantPoints: pointsPerWeight},
		{servers: 2, weight: 100, scale: true, wantPoints: 4000},
	} {
		r := &hashRing{numPointsPerServer: slices.Repeat([]int64{int64(c.weight) * pointsPerWeight}, c.servers)}
		r.limitPoints(c.scale)
		if got := r.numPointsPerServer[0]; got != c.wantPoints {
			t.Errorf("%+v: %d points for each server", c, got)
		}
	}
}

func TestScaledRingKeepsSharesAndKeys(t *testing.T) {
	t.Parallel()
	pool := mustPool(t, ringConfig(3_000_000, 1_000_000), nil)
	before := serversOfKeys(pool)
	after := serversOfKeys(mustPool(t, ringConfig(3_000_000, 1_000_000, 2_000_000), pool))
	second := 0
	for key, server := range before {
		second += server
		if after[key] != server && after[key] != 2 {
			t.Fatalf("adding a server moved key %d between the other two", key)
		}
	}
	if second < 2200 || second > 2800 {
		t.Errorf("a quarter of the weight gets %d of 10,000 keys", second)
	}
}

// TestRingHasKetamaPoints compares a ring with the definition: 160 chained checksums per unit of weight.
func TestRingHasKetamaPoints(t *testing.T) {
	t.Parallel()
	weights := []int{700, 1, 300}
	owners := map[uint32]int{}
	for server, weight := range slices.Backward(weights) {
		hash := uint32(0)
		for range 160 * weight {
			hash = crc32.ChecksumIEEE(binary.LittleEndian.AppendUint32(fmt.Appendf(nil, "10.0.0.%d\x0080", server), hash))
			owners[hash] = server
		}
	}
	points := ringOf(mustPool(t, ringConfig(weights...), mustPool(t, ringConfig(700, 5), nil))).points
	if len(points) != len(owners) || !slices.IsSorted(points) {
		t.Fatalf("%d points, want %d in order", len(points), len(owners))
	}
	for _, p := range points {
		if server, ok := owners[p.hash()]; !ok || server != p.nameIndex() {
			t.Fatalf("point %x belongs to server %d", p.hash(), p.nameIndex())
		}
	}
}

func TestUnchangedRingIsShared(t *testing.T) {
	t.Parallel()
	before := mustPool(t, ringConfig(2, 3), nil)
	after := mustPool(t, ringConfig(2, 3), before)
	if &ringOf(before).points[0] != &ringOf(after).points[0] {
		t.Error("the ring was copied")
	}
}

func TestMethodChangesToConsistentHash(t *testing.T) {
	t.Parallel()
	for _, kind := range []config.BalancingMethodKind{config.RoundRobin, config.Hash} {
		other := ringConfig(1, 1)
		other.Method = config.BalancingMethod{Kind: kind}
		got := mustPool(t, ringConfig(1, 1), mustPool(t, other, nil))
		if len(ringOf(got).points) != 2*pointsPerWeight {
			t.Errorf("after %v: %d points", kind, len(ringOf(got).points))
		}
	}
}
