package api

import (
	"time"

	"github.com/weir-lb/weir/node/feature/certs"
)

// collectCertificates emits the certificate metrics. Certificates with the same file and first DNS name would have the
// same labels, so only the one that expires first is reported.
func (c *metricsScrape) collectCertificates() {
	a := c.adminService.Load()
	if a == nil {
		return
	}
	byLabels := map[[2]string]certs.Info{}
	for _, cert := range a.Certs.ConfiguredCertificates() {
		key := [2]string{cert.File, cert.ID()} // label the metric by ID if the certificate has no DNS names, as when it is not stored yet
		if len(cert.Names) > 0 {
			key[1] = cert.Names[0]
		}
		if other, seen := byLabels[key]; !seen || cert.NotAfter.Before(other.NotAfter) {
			byLabels[key] = cert
		}
	}
	for key, cert := range byLabels {
		emitTime := func(m metricSpec, t time.Time) {
			if !t.IsZero() {
				c.emitGauge(m, float64(t.Unix()), key[0], key[1])
			}
		}
		emitTime(certExpiryMetric, cert.NotAfter)
		emitTime(certNotBeforeMetric, cert.NotBefore)
		emitTime(certRenewalTimeMetric, cert.NextRenewal)
		c.emitGauge(certPendingMetric, boolToFloat(cert.Pending), key[0], key[1])
		c.emitGauge(certRenewalFailedMetric, boolToFloat(cert.LastError != ""), key[0], key[1])
		c.emitGauge(certificateInfo, 1, key[0], key[1], cert.Issuer, cert.Source)
	}
}
