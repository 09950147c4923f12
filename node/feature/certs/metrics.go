package certs

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// Metrics implements admin.MetricSource.
func (svc *Service) Metrics() []admin.Metric {
	list := sync.OnceValue(func() []Info { return distinctByLabels(svc.ConfiguredCertificates()) })
	return []admin.Metric{
		{
			Name:    "weir_tls_certificate_expiry_timestamp_seconds",
			Help:    "Unix time at which a server certificate expires; name is its first DNS name.",
			Type:    admin.Gauge,
			Labels:  []string{"file", "name"},
			Collect: admin.CollectEach(list, func(out admin.Samples, c Info) { addTimeSample(out, &c, c.NotAfter) }),
		},
		{
			Name:    "weir_tls_certificate_start_timestamp_seconds",
			Help:    "Unix time from which a server certificate is valid.",
			Type:    admin.Gauge,
			Labels:  []string{"file", "name"},
			Collect: admin.CollectEach(list, func(out admin.Samples, c Info) { addTimeSample(out, &c, c.NotBefore) }),
		},
		{
			Name:    "weir_tls_certificate_renewal_timestamp_seconds",
			Help:    "Unix time of the next ACME order for a server certificate.",
			Type:    admin.Gauge,
			Labels:  []string{"file", "name"},
			Collect: admin.CollectEach(list, func(out admin.Samples, c Info) { addTimeSample(out, &c, c.NextRenewal) }),
		},
		{
			Name:    "weir_tls_certificate_pending",
			Help:    "1 if a server certificate has not been issued or added yet, else 0.",
			Type:    admin.Gauge,
			Labels:  []string{"file", "name"},
			Collect: admin.CollectEach(list, func(out admin.Samples, c Info) { out.AddBool(c.Pending, c.File, nameLabel(&c)) }),
		},
		{
			Name:   "weir_tls_certificate_renewal_failed",
			Help:   "1 if the last attempt to obtain or load a new server certificate failed, else 0.",
			Type:   admin.Gauge,
			Labels: []string{"file", "name"},
			Collect: admin.CollectEach(list, func(out admin.Samples, c Info) {
				out.AddBool(c.LastError != "", c.File, nameLabel(&c))
			}),
		},
		{
			Name:   "weir_tls_certificate_info",
			Help:   "Always 1; the labels are the issuer and the source (file, acme, local or added) of a server certificate.",
			Type:   admin.Gauge,
			Labels: []string{"file", "issuer", "name", "source"},
			Collect: admin.CollectEach(list, func(out admin.Samples, c Info) {
				out.Add(1, c.File, c.Issuer, nameLabel(&c), c.Source)
			}),
		},
	}
}

// distinctByLabels keeps, of the certificates with the same file and first DNS name, the one that expires first. It modifies list.
func distinctByLabels(list []Info) []Info {
	byLabels := func(a, b Info) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(nameLabel(&a), nameLabel(&b)))
	}
	slices.SortFunc(list, func(a, b Info) int { return cmp.Or(byLabels(a, b), a.NotAfter.Compare(b.NotAfter)) })
	return slices.CompactFunc(list, func(a, b Info) bool { return byLabels(a, b) == 0 })
}

func addTimeSample(out admin.Samples, c *Info, t time.Time) {
	if !t.IsZero() {
		out.AddFloat(float64(t.Unix()), c.File, nameLabel(c))
	}
}

// nameLabel returns the first DNS name of a certificate, or its ID if it has none, as when it is not stored yet.
func nameLabel(c *Info) string {
	if len(c.Names) > 0 {
		return c.Names[0]
	}
	return c.ID()
}
