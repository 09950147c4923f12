package logins

import (
	"sync"

	"github.com/weir-lb/weir/node/admin"
)

// Metrics implements admin.MetricSource.
func (s *Service) Metrics() []admin.Metric {
	providers := sync.OnceValue(s.Stats)
	return []admin.Metric{
		{
			Name:    "weir_oidc_sessions",
			Help:    "Stored OpenID Connect sessions in the cluster.",
			Type:    admin.Gauge,
			Labels:  []string{"provider"},
			Collect: admin.CollectEach(providers, func(out admin.Samples, p ProviderStats) { out.Add(uint64(p.Sessions), p.Name) }),
		},
		{
			Name:   "weir_oidc_store_used_bytes",
			Help:   "Size of the stored OpenID Connect sessions.",
			Type:   admin.Gauge,
			Labels: []string{"provider"},
			Collect: admin.CollectEach(providers, func(out admin.Samples, p ProviderStats) {
				out.Add(uint64(p.SessionBytes), p.Name)
			}),
		},
		{
			Name:    "weir_oidc_store_size_bytes",
			Help:    "Size above which OpenID Connect sessions are ended early.",
			Type:    admin.Gauge,
			Labels:  []string{"provider"},
			Collect: admin.CollectEach(providers, func(out admin.Samples, p ProviderStats) { out.Add(uint64(p.Capacity), p.Name) }),
		},
		{
			Name:   "weir_oidc_logins_total",
			Help:   "Total OpenID Connect callbacks, by outcome.",
			Type:   admin.Counter,
			Labels: []string{"outcome", "provider"},
			Collect: admin.CollectEach(providers, func(out admin.Samples, p ProviderStats) {
				out.Add(p.FailedLogins, "failed", p.Name)
				out.Add(p.Logins, "succeeded", p.Name)
			}),
		},
		{
			Name:   "weir_oidc_refreshes_total",
			Help:   "Total attempts to refresh a session, by outcome.",
			Type:   admin.Counter,
			Labels: []string{"outcome", "provider"},
			Collect: admin.CollectEach(providers, func(out admin.Samples, p ProviderStats) {
				out.Add(p.FailedRefreshes, "failed", p.Name)
				out.Add(p.RejectedRefreshes, "rejected", p.Name)
				out.Add(p.Refreshes, "succeeded", p.Name)
			}),
		},
		{
			Name:    "weir_oidc_logouts_total",
			Help:    "Total OpenID Connect sessions that a logout has ended.",
			Type:    admin.Counter,
			Labels:  []string{"provider"},
			Collect: admin.CollectEach(providers, func(out admin.Samples, p ProviderStats) { out.Add(p.Logouts, p.Name) }),
		},
	}
}
