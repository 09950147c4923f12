package api

import "github.com/weir-lb/weir/node/feature/logins"

func writeOIDCMetrics(w *metricsWriter, providers []logins.ProviderStats) {
	writeFamily := func(m metricSpec, typeName string, writeSamples func(p *logins.ProviderStats)) {
		w.beginFamily(m, typeName)
		for i := range providers {
			writeSamples(&providers[i])
		}
	}
	writeFamily(oidcSessionsMetric, gaugeType, func(p *logins.ProviderStats) { w.sample(uint64(p.Sessions), p.Name) })
	writeFamily(oidcStoreUsedMetric, gaugeType, func(p *logins.ProviderStats) { w.sample(uint64(p.SessionBytes), p.Name) })
	writeFamily(oidcStoreSizeMetric, gaugeType, func(p *logins.ProviderStats) { w.sample(uint64(p.Capacity), p.Name) })
	writeFamily(oidcLoginsTotal, counterType, func(p *logins.ProviderStats) {
		w.sample(p.FailedLogins, "failed", p.Name)
		w.sample(p.Logins, "succeeded", p.Name)
	})
	writeFamily(oidcRefreshesTotal, counterType, func(p *logins.ProviderStats) {
		w.sample(p.FailedRefreshes, "failed", p.Name)
		w.sample(p.RejectedRefreshes, "rejected", p.Name)
		w.sample(p.Refreshes, "succeeded", p.Name)
	})
	writeFamily(oidcLogoutsTotal, counterType, func(p *logins.ProviderStats) { w.sample(p.Logouts, p.Name) })
}
