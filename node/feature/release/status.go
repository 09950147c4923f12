package release

import (
	"slices"

	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
)

// Status is the state of a canary release as reported to operators.
type Status struct {
	Release
	Percent int `json:"percent"` // the canary's current share of the clients
	// Sides holds the canary and stable statistics of the current step, or else those of the last decision, if any.
	Sides   *ComparisonStats `json:"sides,omitempty"`
	Waiting string           `json:"waiting,omitempty"` // why a canary release in progress has not advanced to its next step
	// Problem says why clients of a promoted release are not on the canary.
	Problem string `json:"problem,omitempty"`
	// OutOfSync lists the nodes that may still route their clients by an earlier state of the release.
	OutOfSync []admin.MissingNode `json:"out_of_sync,omitempty"`

	revision uint64 // after a command, the Raft log index of its write
}

// ComparisonStats holds the statistics of the stable and the canary upstream, summed over all nodes.
type ComparisonStats struct {
	Stable RequestStats `json:"stable"`
	Canary RequestStats `json:"canary"`
	// Baseline holds earlier statistics of the stable upstream. It is set if that upstream now has too little traffic,
	// so that the canary is compared with these instead.
	Baseline *RequestStats `json:"baseline,omitempty"`
}

// RequestStats summarizes the evaluated requests of the stable or the canary upstream. Latencies are times to the response
// header, and 0 without responses.
type RequestStats struct {
	Requests uint64  `json:"requests"`
	Errors   uint64  `json:"errors"`
	P50      float64 `json:"p50_ms"`
	P95      float64 `json:"p95_ms"`
}

func requestStatsOf(s *canary.Sample) RequestStats {
	return RequestStats{s.Requests(), s.Outcomes().Errors, stats.Milliseconds(s.Latency.Quantile(0.5)), stats.Milliseconds(s.Latency.Quantile(0.95))}
}

func (r *Release) comparisonStats(samples *[2]canary.Sample) *ComparisonStats {
	s := &ComparisonStats{Stable: requestStatsOf(&samples[canary.Stable]), Canary: requestStatsOf(&samples[canary.Canary])}
	if r.stableOrBaselineSample(&samples[canary.Stable]) == r.Baseline {
		s.Baseline = new(requestStatsOf(r.Baseline))
	}
	return s
}

// CanaryPercent returns the share of the clients that r sends to the canary. It is 0 once r has ended.
func (r *Release) CanaryPercent() int {
	if !r.ControlsRouting() {
		return 0
	}
	return r.trafficSplitPlan().Percent
}

// status returns the status of r without the statistics of its current step.
func (r *Release) status() Status {
	s := Status{Release: *r, Percent: r.trafficSplitPlan().Percent}
	s.Log = slices.Clone(r.Log)
	s.Baseline = nil
	s.CanaryServers = nil
	for _, rec := range r.Log {
		if rec.Sides != nil && !r.InProgress() {
			s.Sides = rec.Sides
		}
	}
	return s
}
