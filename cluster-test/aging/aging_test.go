// Package aging checks that nothing in a node grows with the history of its cluster; see "Aging" in the README.md of the parent
// directory. It is a package of its own because it measures the heap of the whole process.
//
//	churn_test.go    what comes and goes in each round
//	measure_test.go  the heap, goroutines, state, files and responses
//	bounds_test.go   what may grow up to a documented limit
package aging

import (
	"cmp"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestMain(m *testing.M) { testbuild.Main(m) }

// plan describes a run. The measurements follow the last round of the warm-up, and the last of all.
type plan struct {
	nodes          int // those that run from the beginning to the end
	rounds         int
	warmUpRounds   int
	roundInterval  time.Duration
	lookupInterval time.Duration // of DNS queries and health checks
	profilesHeap   bool
}

func (p plan) warmUp() time.Duration { return time.Duration(p.warmUpRounds) * p.roundInterval }

// TestNothingGrowsInMinutes leaves out the heap, whose profile takes most of the time.
func TestNothingGrowsInMinutes(t *testing.T) {
	testtier.Slow(t)
	age(t, plan{nodes: 2, rounds: 5, warmUpRounds: 2, roundInterval: 3 * time.Minute, lookupInterval: 5 * time.Second})
}

// TestNothingGrowsInDays is "make test-aging".
func TestNothingGrowsInDays(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	const rounds = 24
	interval := time.Duration(numberFromEnv(t, "HOURS", 72)) * time.Hour / rounds
	age(t, plan{
		nodes:          numberFromEnv(t, "NODES", 3),
		rounds:         rounds,
		warmUpRounds:   rounds / 2,
		roundInterval:  interval,
		lookupInterval: min(interval/30, time.Minute).Truncate(time.Second),
		profilesHeap:   true,
	})
}

func numberFromEnv(t *testing.T, name string, fallback int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(fallback)))
	if err != nil || n < 1 {
		t.Fatalf("%s must be a positive number", name)
	}
	return n
}

// quietProfileRate is the runtime.MemProfileRate between the rounds. Recording every allocation, as during a round, would make the
// days several times as slow. A leak of one small object per second still shows.
const quietProfileRate = 256 << 10

func (p plan) setProfileRate(rate int) {
	if p.profilesHeap {
		runtime.MemProfileRate = rate
	}
}

func age(t *testing.T, p plan) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // a bubble is faster on one thread
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 0
	nodetest.Run(t, p.nodes, func(c *nodetest.Cluster) {
		s := startSite(c, p.lookupInterval)
		peaks := sizes{}
		var early sizes
		for round := 1; round <= p.rounds; round++ {
			end := time.Now().Add(p.roundInterval)
			if round == p.warmUpRounds+1 {
				clear(peaks)
			}
			p.setProfileRate(1)
			s.churn(round)
			p.setProfileRate(quietProfileRate)
			for time.Now().Before(end) {
				s.recordFilePeaks(peaks)
				time.Sleep(min(time.Minute, time.Until(end)))
			}
			if round == p.warmUpRounds {
				early = s.measure(p, peaks)
			}
			t.Logf("round %d of %d has ended", round, p.rounds)
		}
		checkGrowth(t, p, early, s.measure(p, peaks))
	})
}
