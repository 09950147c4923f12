//go:build !race

package upstream

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	record "github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestBusyPickStaysFast limits the time of a pick and release among 1,000 busy peers. The limit is several times the
// usual cost, to allow for slow or loaded machines.
func TestBusyPickStaysFast(t *testing.T) {
	testtier.Timed(t)
	const bound = 7500 * time.Nanosecond
	for _, name := range []string{"round_robin", "least_conn", "least_time", "inflight"} {
		for _, weighted := range []bool{false, true} {
			if least := fastestBusyPick(t, everyMethod[name], weighted, bound); least > bound {
				t.Errorf("%s, weighted %t: one pick and release take %v", name, weighted, least)
			}
		}
	}
}

// A pick among 10,000 peers takes less than ten times as long as one among 100. A full scan would take thirty times as
// long.
func TestPickDoesNotScanAllPeers(t *testing.T) {
	testtier.Timed(t)
	const steps, factor = 200, 10
	for _, name := range []string{"round_robin", "least_conn", "least_time"} {
		few := mustPool(t, Config{Method: everyMethod[name], Servers: servers(100)}, nil)
		many := mustPool(t, Config{Method: everyMethod[name], Servers: servers(10_000)}, nil)
		var args [2]PickArgs
		least := [2]time.Duration{time.Hour, time.Hour}
		for end := time.Now().Add(30 * time.Second); least[1] > factor*least[0] && time.Now().Before(end); {
			for i, p := range []*Pool{few, many} {
				began := time.Now()
				for range steps {
					pickRelease(p, &args[i], 0)
				}
				least[i] = min(least[i], time.Since(began)/steps)
			}
		}
		if least[1] > factor*least[0] {
			t.Errorf("%s: a pick takes %v among a hundred peers, %v among 10,000", name, least[0], least[1])
		}
	}
}

// fastestBusyPick times batches of picks until one is within bound, and returns the lowest time per pick. Other load on
// the machine can only slow a batch, so the minimum is the best estimate.
func fastestBusyPick(t *testing.T, m config.BalancingMethod, weighted bool, bound time.Duration) time.Duration {
	const steps = 50
	y := newBusyPool(t, m, 1000, weighted)
	for range 5 * len(y.args) {
		y.step()
	}
	least := time.Hour
	for end := time.Now().Add(30 * time.Second); least > bound && time.Now().Before(end); {
		began := time.Now()
		for range steps {
			y.step()
		}
		least = min(least, time.Since(began)/steps)
	}
	return least
}

// A pick among 10,000 servers takes barely longer than one among ten: at most 3% of the 30 µs that a request costs. The
// measurements alternate because the machine's speed varies.
func TestMeasurePickIsFlat(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const rounds, steps, allowed = 41, 20_000, 900 * time.Nanosecond
	var result []string
	for _, name := range []string{"round_robin", "least_conn", "least_time", "ip_hash", "hash", "consistent", "random", "random_two"} {
		var times [2][]time.Duration
		var pools [2]*Pool
		var args [2]PickArgs
		for i, peers := range []int{10, 10_000} {
			pools[i] = mustPool(t, Config{Method: everyMethod[name], Servers: servers(peers)}, nil)
		}
		now := int64(0)
		for range rounds {
			for i, p := range pools {
				began := time.Now()
				for range steps {
					now += int64(20 * time.Microsecond)
					pickRelease(p, &args[i], now)
				}
				times[i] = append(times[i], time.Since(began)/steps)
			}
		}
		few := slices.Sorted(slices.Values(times[0]))[rounds/2]
		many := slices.Sorted(slices.Values(times[1]))[rounds/2]
		if many-few > allowed {
			t.Errorf("%s: %v among ten, %v among 10,000", name, few, many)
		}
		result = append(result, fmt.Sprintf("%s %d and %d ns", name, few.Nanoseconds(), many.Nanoseconds()))
	}
	record.Record(t, "time to pick one of 10 and one of 10,000 servers", rounds*steps, strings.Join(result, ", "))
}
