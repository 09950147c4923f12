package release

import (
	"sync"

	"github.com/weir-lb/weir/node/admin"
)

// Metrics implements admin.MetricSource.
func (svc *Service) Metrics() []admin.Metric {
	latest := sync.OnceValue(svc.latestReleases)
	return []admin.Metric{
		{
			Name:    "weir_release_info",
			Help:    "Always 1; the labels describe the latest canary release of an upstream.",
			Type:    admin.Gauge,
			Labels:  []string{"canary", "state", "upstream"},
			Collect: admin.CollectEach(latest, func(out admin.Samples, r *Release) { out.Add(1, r.To, string(r.State), r.Upstream) }),
		},
		{
			Name:   "weir_release_canary_ratio",
			Help:   "Share of an upstream's clients that its latest release sends to the canary.",
			Type:   admin.Gauge,
			Labels: []string{"canary", "upstream"},
			Collect: admin.CollectEach(latest, func(out admin.Samples, r *Release) {
				out.AddFloat(float64(r.CanaryPercent())/100, r.To, r.Upstream)
			}),
		},
	}
}

// latestReleases returns the latest release of each upstream.
func (svc *Service) latestReleases() (list []*Release) {
	seen := map[string]bool{}
	for _, r := range svc.Releases() {
		if !seen[r.Upstream] {
			seen[r.Upstream] = true
			list = append(list, r)
		}
	}
	return list
}
