package api

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/feature/acme"
	"github.com/weir-lb/weir/node/feature/certs"
)

// writeCertificateMetrics writes the certificate metrics. Certificates with the same file and first DNS name would have the
// same labels, so only the one that expires first is reported. It modifies list.
func writeCertificateMetrics(w *metricsWriter, list []certs.Info) {
	byLabels := func(a, b certs.Info) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(certificateName(&a), certificateName(&b)))
	}
	slices.SortFunc(list, func(a, b certs.Info) int { return cmp.Or(byLabels(a, b), a.NotAfter.Compare(b.NotAfter)) })
	list = slices.CompactFunc(list, func(a, b certs.Info) bool { return byLabels(a, b) == 0 })
	writeTime := func(m metricSpec, timeOf func(*certs.Info) time.Time) {
		w.beginFamily(m, gaugeType)
		for i := range list {
			if c := &list[i]; !timeOf(c).IsZero() {
				w.floatSample(float64(timeOf(c).Unix()), c.File, certificateName(c))
			}
		}
	}
	writeFlag := func(m metricSpec, isSet func(*certs.Info) bool) {
		w.beginFamily(m, gaugeType)
		for i := range list {
			c := &list[i]
			w.floatSample(boolToFloat(isSet(c)), c.File, certificateName(c))
		}
	}
	writeTime(certExpiryMetric, func(c *certs.Info) time.Time { return c.NotAfter })
	writeTime(certNotBeforeMetric, func(c *certs.Info) time.Time { return c.NotBefore })
	writeTime(certRenewalTimeMetric, func(c *certs.Info) time.Time { return c.NextRenewal })
	writeFlag(certPendingMetric, func(c *certs.Info) bool { return c.Pending })
	writeFlag(certRenewalFailedMetric, func(c *certs.Info) bool { return c.LastError != "" })
	w.beginFamily(certificateInfo, gaugeType)
	for i := range list {
		c := &list[i]
		w.sample(1, c.File, c.Issuer, certificateName(c), c.Source)
	}
}

// writeOnDemandMetrics writes totals, because a series per certificate would grow with the number of customers.
func writeOnDemandMetrics(w *metricsWriter, source *acme.OnDemand) {
	stats, isUsed := source.Stats()
	if !isUsed {
		return
	}
	writeGauge := func(m metricSpec, value int) {
		w.beginFamily(m, gaugeType)
		w.sample(uint64(value))
	}
	writeGauge(onDemandStoredMetric, stats.Stored)
	writeGauge(onDemandPendingMetric, stats.PendingOrders)
	writeGauge(onDemandWaitingMetric, stats.WaitingHandshakes)
	w.beginFamily(onDemandHandshakesTotal, counterType)
	w.sample(stats.Failed, "failed")
	w.sample(stats.Issued, "issued")
	w.sample(stats.Limited, "limited")
	w.sample(stats.Refused, "refused")
	w.sample(stats.TimedOut, "timed_out")
}

// certificateName returns the first DNS name of a certificate, or its ID if it has none, as when it is not stored yet.
func certificateName(c *certs.Info) string {
	if len(c.Names) > 0 {
		return c.Names[0]
	}
	return c.ID()
}
