package health

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/task"
)

// panickingProber panics at its first two probes, and fails afterwards.
type panickingProber struct{ probes atomic.Int32 }

func (p *panickingProber) Probe(context.Context, *ProbeEndpoint) ProbeResult {
	if p.probes.Add(1) <= 2 {
		panic("bug")
	}
	return ProbeResult{Reason: ReasonRefused}
}

func TestPanickedProbeHasNoResultAndIsRepeated(t *testing.T) {
	runScenario(t, func(s *scenario) {
		tasks := task.NewSupervisor(func(string) {})
		s.checker.Close()
		s.checker = NewChecker(CheckerOptions{Tasks: tasks})
		s.configure("1")
		check := newCheck(func(c *Check) { c.Prober = &panickingProber{} })
		s.checker.Apply([]UpstreamChecks{{Upstream: s.table.Find("u"), Checks: []*Check{check}}})
		time.Sleep(9 * time.Second) // simulated
		s.expect("up")
		if failures := tasks.Failures(); len(failures) != 1 || failures[0].Panics != 2 {
			s.t.Errorf("failures %v, want two panics", failures)
		}
		time.Sleep(2 * time.Second) // simulated
		s.expect("unhealthy")
	})
}
