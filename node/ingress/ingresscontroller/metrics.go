package ingresscontroller

import (
	"crypto/x509"
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/ingress"
	"github.com/weir-lb/weir/node/ingress/ingressmetrics"
)

// TrafficSource is what the metrics need of the balancer.
type TrafficSource interface {
	SetRecorder(site.Recorder)
	ProcessStats() lb.ProcessStats
}

// metricState holds what only the metrics need.
type metricState struct {
	requests            *ingressmetrics.Registry // nil if the metrics are disabled
	reloads, loadErrors atomic.Uint64
}

func (m *metricState) start(o ingressmetrics.Options, traffic TrafficSource) {
	if o.Enabled {
		m.requests = ingressmetrics.New(o)
		traffic.SetRecorder(m.requests)
	}
}

func (m *metricState) prepare(t *ingress.Translation) {
	if m.requests != nil {
		m.requests.Prepare(t.MetricLabels.Hosts)
	}
}

func (m *metricState) commit() {
	if m.requests != nil {
		m.requests.Commit()
	}
}

// Metrics implements admin.MetricSource. The names, types and labels are those of ingress-nginx.
func (c *Controller) Metrics() []admin.Metric {
	o := &c.opts.Metrics
	if !o.Enabled {
		return nil
	}
	list := slices.Concat(c.requestMetrics(), c.controllerMetrics(), c.processMetrics())
	for i, m := range list {
		list[i].Labels = append([]string{"controller_class", "controller_namespace", "controller_pod"}, m.Labels...)
		list[i].Collect = func(out admin.Samples) {
			m.Collect(&labeledSamples{out: out, common: []string{c.opts.ControllerClass, o.PodNamespace, o.PodName}})
		}
	}
	list = slices.DeleteFunc(append(list, c.certificateMetrics()...), func(m admin.Metric) bool { return o.Excludes(m.Name) })
	for i := range list {
		list[i].Name = ingressmetrics.Prefix + list[i].Name
	}
	return list
}

// labeledSamples puts the same label values before those of each sample. It implements admin.HistogramSamples.
type labeledSamples struct {
	out            admin.Samples
	common, buffer []string
}

func (s *labeledSamples) with(values []string) []string {
	s.buffer = append(append(s.buffer[:0], s.common...), values...)
	return s.buffer
}

func (s *labeledSamples) Add(v uint64, labels ...string)       { s.out.Add(v, s.with(labels)...) }
func (s *labeledSamples) AddFloat(v float64, labels ...string) { s.out.AddFloat(v, s.with(labels)...) }
func (s *labeledSamples) AddBool(v bool, labels ...string)     { s.out.AddBool(v, s.with(labels)...) }

func (s *labeledSamples) AddHistogram(buckets []uint64, sum float64, labels ...string) {
	s.out.(admin.HistogramSamples).AddHistogram(buckets, sum, s.with(labels)...)
}

func gauge(name, help string, collect func(admin.Samples), labels ...string) admin.Metric {
	return admin.Metric{Name: name, Help: help, Type: admin.Gauge, Labels: labels, Collect: collect}
}

func counter(name, help string, collect func(admin.Samples), labels ...string) admin.Metric {
	return admin.Metric{Name: name, Help: help, Type: admin.Counter, Labels: labels, Collect: collect}
}

func (c *Controller) requestMetrics() []admin.Metric {
	registry := c.metrics.requests
	labels := registry.LabelNames()
	list := []admin.Metric{counter("requests", "Total finished client requests.", func(out admin.Samples) {
		for s := range registry.Samples(nil) {
			out.Add(s.Requests, s.LabelValues...)
		}
	}, labels...)}
	for _, h := range registry.Histograms() {
		collect := func(out admin.Samples) {
			for s := range registry.Samples(&h) {
				out.(admin.HistogramSamples).AddHistogram(s.Buckets, s.Sum, s.LabelValues...)
			}
		}
		list = append(list, admin.Metric{Name: h.Name, Help: h.Help, Type: admin.Histogram, Labels: labels, Bounds: h.Bounds, Collect: collect})
	}
	return list
}

func (c *Controller) controllerMetrics() []admin.Metric {
	return []admin.Metric{
		gauge("build_info", "Always 1; the release label is the version of weir.", func(out admin.Samples) {
			out.Add(1, c.node.Version)
		}, "release"),
		gauge("config_hash", "Hash of the active configuration.", func(out admin.Samples) {
			var hash uint32
			if s := c.active.Load(); s != nil {
				hash = binary.BigEndian.Uint32(s.Digest[:])
			}
			out.Add(uint64(hash))
		}),
		gauge("config_last_reload_successful", "1 if the current objects are in effect, 0 if they cannot be applied.", func(out admin.Samples) {
			if hasFailed := c.loadErr.Load() != nil; hasFailed || c.active.Load() != nil { // a start is no failure
				out.AddBool(!hasFailed)
			}
		}),
		gauge("config_last_reload_successful_timestamp_seconds", "Unix time at which the active configuration was loaded.", func(out admin.Samples) {
			if c.active.Load() != nil {
				out.Add(uint64(c.node.Traffic.ProcessStats().ConfigLoadedAt.Unix()))
			}
		}),
		counter("success", "Total reloads for changed objects.", func(out admin.Samples) { out.Add(c.metrics.reloads.Load()) }),
		counter("errors", "Total failed attempts to apply the objects.", func(out admin.Samples) { out.Add(c.metrics.loadErrors.Load()) }),
		gauge("leader_election_status", "1 if this replica holds the Lease, else 0.", func(out admin.Samples) {
			out.AddBool(c.isLeader.Load(), c.opts.Lease.Name)
		}, "name"),
	}
}

func (c *Controller) certificateMetrics() []admin.Metric {
	labels := []string{"class", "namespace", "secret_name", "host", "identifier"}
	details := []string{"issuer_organization", "issuer_common_name", "serial_number", "public_key_algorithm"}
	return []admin.Metric{
		gauge("ssl_expire_time_seconds", "Unix time at which the certificate of a host expires.", func(out admin.Samples) {
			for leaf, values := range c.servedCertificates {
				out.AddFloat(float64(leaf.NotAfter.Unix()), values...)
			}
		}, labels...),
		gauge("ssl_certificate_info", "Always 1; the labels describe the certificate of a host.", func(out admin.Samples) {
			for leaf, values := range c.servedCertificates {
				var organization string
				if len(leaf.Issuer.Organization) > 0 {
					organization = leaf.Issuer.Organization[0]
				}
				values = append(values, shortLabel(organization), shortLabel(leaf.Issuer.CommonName))
				out.Add(1, append(values, serialNumber(leaf), leaf.PublicKeyAlgorithm.String())...)
			}
		}, slices.Concat(labels, details)...),
	}
}

// servedCertificates yields the certificate of each host with TLS, and the label values that identify it.
func (c *Controller) servedCertificates(yield func(*x509.Certificate, []string) bool) {
	s := c.active.Load()
	if s == nil {
		return
	}
	byID := s.Certificates
	for _, l := range s.MetricLabels.Certificates {
		certificate := byID[l.ID]
		if certificate == nil {
			certificate, _ = c.selfSigned() // after an error, s would not be active
		}
		leaf := certificate.Leaf
		identifier := shortLabel(leaf.Issuer.SerialNumber) + "-" + serialNumber(leaf)
		if !yield(leaf, []string{c.opts.ControllerClass, l.Secret.Namespace, l.Secret.Name, l.Host, identifier}) {
			return
		}
	}
}

// maxCertificateLabelLength bounds what the author of a Secret adds to a scrape for each host.
const maxCertificateLabelLength = 128

func shortLabel(text string) string { return text[:min(len(text), maxCertificateLabelLength)] }

// serialNumber returns the serial number in decimal, or "" if that might not fit a label.
func serialNumber(leaf *x509.Certificate) string {
	const bitsPerDigit = 3
	if leaf.SerialNumber.BitLen() > bitsPerDigit*maxCertificateLabelLength {
		return ""
	}
	return leaf.SerialNumber.String()
}
