package acme

import (
	"sync"

	"github.com/weir-lb/weir/node/admin"
)

// Metrics implements admin.MetricSource. They are totals, because a series per certificate would grow with the number of customers.
func (f *Feature) Metrics() []admin.Metric {
	stats := sync.OnceValues(f.OnDemand.Stats)
	ifUsed := func(add func(admin.Samples, OnDemandStats)) func(admin.Samples) {
		return func(out admin.Samples) {
			if s, isUsed := stats(); isUsed {
				add(out, s)
			}
		}
	}
	return []admin.Metric{
		{
			Name:    "weir_tls_on_demand_certificates",
			Help:    "Stored on-demand certificates.",
			Type:    admin.Gauge,
			Collect: ifUsed(func(out admin.Samples, s OnDemandStats) { out.Add(uint64(s.Stored)) }),
		},
		{
			Name:    "weir_tls_on_demand_pending_orders",
			Help:    "Requested orders and renewals of on-demand certificates in the cluster.",
			Type:    admin.Gauge,
			Collect: ifUsed(func(out admin.Samples, s OnDemandStats) { out.Add(uint64(s.PendingOrders)) }),
		},
		{
			Name:    "weir_tls_on_demand_waiting_handshakes",
			Help:    "TLS handshakes that wait for an approval or a certificate.",
			Type:    admin.Gauge,
			Collect: ifUsed(func(out admin.Samples, s OnDemandStats) { out.Add(uint64(s.WaitingHandshakes)) }),
		},
		{
			Name:   "weir_tls_on_demand_handshakes_total",
			Help:   "Total TLS handshakes that found no valid on-demand certificate, by outcome.",
			Type:   admin.Counter,
			Labels: []string{"outcome"},
			Collect: ifUsed(func(out admin.Samples, s OnDemandStats) {
				out.Add(s.Failed, "failed")
				out.Add(s.Issued, "issued")
				out.Add(s.Limited, "limited")
				out.Add(s.Refused, "refused")
				out.Add(s.TimedOut, "timed_out")
			}),
		},
	}
}
