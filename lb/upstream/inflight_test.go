package upstream

import (
	"math/rand/v2"
	"testing"
	"unsafe"
)

func TestStableAverageMatchesFullComputation(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	rested := 0
	for range 200_000 {
		f := inflightStats{requests: 1 + rng.Int32N(50), average: rng.Int64N(1 << (1 + rng.IntN(24)))}
		n := int64(f.requests)
		ages := max(0, f.average*n+rng.Int64N(40*n)-20*n) // close to the average
		f.startSum = -ages
		f.rebase()
		if !f.isStable(0) {
			continue
		}
		rested++
		if got := movingAverage(f.average, ages/n); got != f.average {
			t.Fatalf("average %d of %d requests aged %d moves to %d", f.average, n, ages, got)
		}
		if ms := f.stableUntil(); ms <= 0 || !f.isStable(ms-1) || f.isStable(ms) {
			t.Fatalf("average %d of %d requests aged %d does not rest until %d", f.average, n, ages, ms)
		}
	}
	if rested < 50_000 {
		t.Errorf("only %d averages rest: the short cut is not taken", rested)
	}
}

// Two records of the same type must fit in one cache line; the cost of scanning a thousand peers depends on it.
func TestRecordsStayPacked(t *testing.T) {
	t.Parallel()
	if got := unsafe.Sizeof(hotState{}); got > 32 {
		t.Errorf("hot has %d bytes", got)
	}
	if got := unsafe.Sizeof(inflightStats{}); got > 32 {
		t.Errorf("inflight has %d bytes", got)
	}
	if got := unsafe.Sizeof(rrState{}); got > 16 {
		t.Errorf("turn has %d bytes", got)
	}
	if got := unsafe.Sizeof(slot{}); got > 24 {
		t.Errorf("slot has %d bytes", got)
	}
}
