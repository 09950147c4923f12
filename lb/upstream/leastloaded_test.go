package upstream

import (
	"cmp"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// Encoded quotients have the same order and equality as the fractions.
func TestOrderedQuotient(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	equal := 0
	for range 200_000 {
		a := rng.Int64N(1 << (1 + rng.IntN(34)))
		v := 1 + rng.Int32N(1<<(1+rng.IntN(16)))
		w := 1 + rng.Int32N(1<<(1+rng.IntN(16)))
		b := max(0, a*int64(w)/int64(v)+rng.Int64N(3)-1) // near a·w/v
		want := cmp.Compare(a*int64(w), b*int64(v))
		if want == 0 {
			equal++
		}
		if got := cmp.Compare(sortableLoadPerWeight(a, v), sortableLoadPerWeight(b, w)); got != want {
			t.Fatalf("%d/%d against %d/%d: %d, not %d", a, v, b, w, got, want)
		}
	}
	if equal < 10_000 {
		t.Errorf("only %d pairs were equal", equal)
	}
}

// poolFixture is a pool with its active requests.
type poolFixture struct {
	pool, before *Pool
	args         []PickArgs
}

// swapPool replaces the active pool with next.
func (w *poolFixture) swapPool(next *Pool) {
	next.TakeOver(w.pool)
	w.before = w.pool
	w.pool = next
}

// A pool that caches loads picks the same peers as one that recomputes them every time.
func TestLoadCacheMatchesRecomputation(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	for nth, m := range []config.BalancingMethod{
		{}, {Kind: config.LeastConn}, {Kind: config.LeastTime, Time: config.LeastTimeHeader}, {Kind: config.LeastTime, Time: config.LeastTimeLastByte},
		{Kind: config.LeastTime, Time: config.LeastTimeHeader, Inflight: true}, {Kind: config.LeastTime, Time: config.LeastTimeLastByte, Inflight: true},
	} {
		for seed := range uint64(8) {
			rng := rand.New(rand.NewPCG(seed, uint64(nth)))
			list := servers(3 + rng.IntN(30) + int(seed/4)*maxLinearScanPeers) // ranked from the fifth seed on
			for i := range list {
				list[i].Weight += rng.IntN(1 + int(seed%4))
				list[i].MaxConns = rng.IntN(2) * 8 * int(min(seed%3, 1)) // round robin invalidates less in a group without max_conns
				list[i].MaxFails = rng.IntN(3)
				list[i].FailTimeout = time.Duration(1+rng.IntN(3)) * time.Second
			}
			fixtures := make([]poolFixture, 2)
			for i := range fixtures {
				fixtures[i] = poolFixture{pool: mustPool(t, Config{Method: m, Servers: list}, nil), args: make([]PickArgs, 60)}
			}
			for range 2 { // the second pass follows a reload
				fixtures[1].pool.deactivate() // an inactive pool recomputes all loads
				comparePicks(t, rng, fixtures)
				for i := range fixtures {
					fixtures[i].swapPool(mustPool(t, Config{Method: m, Servers: list[1:]}, fixtures[i].pool))
				}
			}
		}
	}
}

// comparePicks applies the same events to both pools and compares their picks.
func comparePicks(t *testing.T, rng *rand.Rand, fixtures []poolFixture) {
	t.Helper()
	now := fixtures[0].args[0].Now + int64(time.Second)
	for round := range 3000 {
		if round%100 == 0 { // change one peer's health; attempts on the old pool continue
			out := rng.IntN(3)
			for i := range fixtures {
				down := fixtures[i].pool.primary.peers[out].AddrText
				fixtures[i].swapPool(fixtures[i].pool.cloneWithAdminAndHealth(func(p *Peer) (AdminState, HealthStatus) {
					if p.AddrText == down {
						return AdminDown, HealthUsable
					}
					return AdminNone, HealthUsable
				}))
			}
			fixtures[1].pool.deactivate()
		}
		now += rng.Int64N(int64(3*time.Millisecond)) + rng.Int64N(2)*rng.Int64N(2)*rng.Int64N(int64(100*time.Millisecond))
		k := rng.IntN(len(fixtures[0].args))
		fails := rng.IntN(20) == 0
		again := rng.IntN(4) == 0
		var picked [2]string
		for i := range fixtures {
			p := fixtures[i].pool
			a := &fixtures[i].args[k]
			took := time.Duration(now - a.Now)
			p.RecordHeaderTime(a, took/2, now)
			p.Release(a, AttemptOutcome{Now: now, Failed: fails, Status: 200, HeaderTime: took / 2, ResponseTime: took})
			if !fails && !again { // otherwise retry the same request
				a.Reset()
			}
			a.Now = now
			if old := fixtures[i].before; old != nil && again { // a request that still uses the old pool
				var late PickArgs
				late.Now = now
				if _, err := old.Pick(&late); err == nil {
					old.Release(&late, AttemptOutcome{Now: now, HeaderTime: -1})
				}
			}
			if peer, err := p.Pick(a); err == nil {
				picked[i] = peer.AddrText
			}
		}
		if picked[0] != picked[1] {
			t.Fatalf("round %d: %q with cached loads, %q with recomputed loads", round, picked[0], picked[1])
		}
	}
}
