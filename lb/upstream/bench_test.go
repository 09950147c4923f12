package upstream

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

func TestPickDoesNotAllocate(t *testing.T) {
	for name, m := range everyMethod {
		for _, n := range []int{1, 8, 1000} {
			p := mustPool(t, Config{Method: m, Servers: servers(n)}, nil)
			var a PickArgs
			run := func() { pickRelease(p, &a, 0) }
			a.triedPeers.add(n) // the set allocates only once
			if got := testing.AllocsPerRun(50, run); got != 0 {
				t.Errorf("%s with %d peers: %v allocations per pick", name, n, got)
			}
		}
	}
}

var (
	benchKey    = []byte("/images/logo.png")
	benchClient = netip.MustParseAddr("192.0.2.17")
)

func pickRelease(p *Pool, a *PickArgs, now int64) {
	a.Reset()
	a.Now = now
	a.HashKey = benchKey
	a.ClientAddr = benchClient
	if _, err := p.Pick(a); err != nil {
		panic(err)
	}
	p.Release(a, AttemptOutcome{Now: now, Status: 200, HeaderTime: time.Millisecond, ResponseTime: time.Millisecond})
}

// BenchmarkPick measures one Pick with its Release.
func BenchmarkPick(b *testing.B) {
	for _, name := range []string{"round_robin", "least_conn", "least_time", "inflight", "ip_hash", "hash", "consistent", "random", "random_two"} {
		for _, n := range []int{10, 1000, 10_000} {
			b.Run(fmt.Sprintf("%s/%d", name, n), func(b *testing.B) {
				p := mustPool(b, Config{Method: everyMethod[name], Servers: servers(n)}, nil)
				var a PickArgs
				var now int64
				b.ReportAllocs()
				for b.Loop() {
					now += int64(time.Microsecond)
					pickRelease(p, &a, now)
				}
			})
		}
	}
}

// busyPool is a pool with active requests on all peers. They end in random order, so loads differ and averages change.
type busyPool struct {
	pool *Pool
	args []PickArgs
	rng  *rand.Rand
	now  int64
}

func newBusyPool(b testing.TB, m config.BalancingMethod, peers int, weighted bool) *busyPool {
	const each = 4
	list := servers(peers)
	for i := range list {
		if weighted {
			list[i].Weight = 1 + i%3
		}
	}
	p := mustPool(b, Config{Method: m, Servers: list}, nil)
	return &busyPool{pool: p, args: make([]PickArgs, peers*each), rng: rand.New(rand.NewPCG(1, 2))}
}

// step ends one request and begins another.
func (y *busyPool) step() {
	a := &y.args[y.rng.IntN(len(y.args))]
	y.now += int64(20 * time.Microsecond)
	if a.pickedPeer != nil {
		took := time.Duration(y.now - a.Now)
		y.pool.Release(a, AttemptOutcome{Now: y.now, Status: 200, HeaderTime: took, ResponseTime: took})
	}
	a.Reset()
	a.Now = y.now
	if _, err := y.pool.Pick(a); err != nil {
		panic(err)
	}
}

// BenchmarkPickBusy measures one Pick and Release with four active requests per peer.
func BenchmarkPickBusy(b *testing.B) {
	for _, name := range []string{"round_robin", "least_conn", "least_time", "inflight"} {
		for _, weighted := range []bool{false, true} {
			for _, peers := range []int{10, 1000, 10_000} {
				b.Run(fmt.Sprintf("%s/weighted=%t/%d", name, weighted, peers), func(b *testing.B) {
					y := newBusyPool(b, everyMethod[name], peers, weighted)
					for range 5 * len(y.args) {
						y.step()
					}
					b.ReportAllocs()
					for b.Loop() {
						y.step()
					}
				})
			}
		}
	}
}

// BenchmarkContendedPick measures how long a request holds the upstream's lock while other CPUs compete for it.
func BenchmarkContendedPick(b *testing.B) {
	p := mustPool(b, Config{Servers: servers(10)}, nil)
	b.RunParallel(func(pb *testing.PB) {
		var a PickArgs
		for now := int64(0); pb.Next(); now++ {
			pickRelease(p, &a, now)
		}
	})
}
