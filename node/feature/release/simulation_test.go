//go:build !race

// The simulations start no goroutine, and the race detector would make them ten times as slow.

package release

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/canary"
)

// version simulates an application, as equally likely latencies. A negative one is an error.
type version [1000]time.Duration

// newVersion returns an application with log-normal latencies.
func newVersion(errorsPerMille int, median time.Duration) *version {
	var v version
	for i := range v {
		v[i] = time.Duration(float64(median) * math.Exp(math.Erfinv(2*(float64(i)+0.5)/1000-1)))
	}
	for i := range errorsPerMille {
		v[i*1000/errorsPerMille] = -1
	}
	return &v
}

func (v *version) serve(rng *rand.Rand, requests int, s *canary.Sample) {
	for range requests {
		if latency := v[rng.IntN(len(v))]; latency < 0 {
			s.Errors++
		} else {
			s.Latency.Record(latency, 1)
		}
	}
}

// simulate runs a release with 1,000 canary requests per step, which it evaluates every second like the controller.
func simulate(t *testing.T, seed uint64, steps []int, stable, candidate *version) *Release {
	const seconds, perSecond = 40, 25
	_, r := newRelease(t, Spec{Steps: steps, IntervalMS: seconds * 1000})
	rng := rand.New(rand.NewPCG(seed, 0))
	r.Baseline = &canary.Sample{}
	stable.serve(rng, 1000, r.Baseline)
	var samples [2]canary.Sample
	for now := (time.Time{}); r.InProgress(); {
		step := r.Step
		percent := r.trafficSplitPlan().Percent
		stable.serve(rng, perSecond*(100-percent)/percent, &samples[canary.Stable])
		candidate.serve(rng, perSecond, &samples[canary.Canary])
		now = now.Add(time.Second)
		r.decideNextStep(now, &samples)
		if r.Step != step {
			samples = [2]canary.Sample{}
		} else if now.Sub(r.StepStarted) > seconds*time.Second {
			t.Fatalf("seed %d: step %d takes more than 1,000 requests", seed, step)
		}
	}
	return r
}

func TestSimulatedReleases(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const ms = time.Millisecond
	stable := newVersion(10, 80*ms)
	gradual := []int{5, 25, 50, 100}
	for _, c := range []struct {
		name          string
		runs          int
		steps         []int
		candidate     *version
		firstStepOnly bool
		min, max      float64 // percentage of rollbacks
	}{
		{"6% errors", 1000, gradual, newVersion(60, 80*ms), true, 95, 100},
		{"equally good", 1000, gradual, stable, false, 0, 2},
		{"6% errors, blue/green", 200, []int{100}, newVersion(60, 80*ms), true, 95, 100},
		{"equally good, blue/green", 200, []int{100}, stable, false, 0, 2},
		{"three times as slow", 100, gradual, newVersion(10, 240*ms), true, 95, 100},
		{"a fifth slower", 100, gradual, newVersion(10, 96*ms), false, 0, 2},
	} {
		rollbacks := 0
		for seed := range c.runs {
			if r := simulate(t, uint64(seed), c.steps, stable, c.candidate); r.State == RolledBack && (r.Step == 1 || !c.firstStepOnly) {
				rollbacks++
			}
		}
		t.Logf("%s: %d of %d rolled back", c.name, rollbacks, c.runs)
		if percent := 100 * float64(rollbacks) / float64(c.runs); percent < c.min || percent > c.max {
			t.Errorf("%s: %g%% rolled back, want %g%% to %g%%", c.name, percent, c.min, c.max)
		}
	}
}
