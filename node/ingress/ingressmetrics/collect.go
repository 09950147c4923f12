package ingressmetrics

import (
	"iter"
	"slices"
)

// Sample is the value of a metric for one label set. Its slices are valid until the next one is yielded.
type Sample struct {
	LabelValues []string // in the order of Registry.LabelNames
	Requests    uint64
	Buckets     []uint64 // not cumulative
	Sum         float64

	key setKey
}

// LabelNames returns the labels of all samples.
func (m *Registry) LabelNames() []string {
	names := []string{"namespace", "ingress", "service", "path", "canary", "method", "status"}
	if m.options.PerHost {
		names = append(names, "host")
	}
	return names
}

// Histograms returns the histograms that are not excluded.
func (m *Registry) Histograms() []Histogram { return m.histograms }

// Samples yields the label sets that have values in a histogram, or all if h is nil. It holds no lock while it yields, so a slow scrape
// delays neither requests nor reloads.
func (m *Registry) Samples(h *Histogram) iter.Seq[*Sample] {
	return func(yield func(*Sample) bool) {
		var copied snapshot
		var values []string
		numLabels := len(m.LabelNames())
		for _, p := range m.allPaths() {
			copied.read(p, h)
			for i := range copied.samples {
				s := &copied.samples[i]
				if h != nil && slices.Max(s.Buckets) == 0 {
					continue
				}
				values = append(values[:0], p.Namespace, p.Ingress, p.Service, p.Path, p.Canary)
				values = append(values, methods[s.key.method], s.key.status.String(), s.key.host)
				s.LabelValues = values[:numLabels]
				if !yield(s) {
					return
				}
			}
		}
	}
}

func (m *Registry) allPaths() []*pathSeries {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := make([]*pathSeries, 0, len(m.paths))
	for _, p := range m.paths {
		list = append(list, p)
	}
	for _, in := range m.ingresses {
		list = in.appendOverflow(list)
	}
	return list
}

func (in *ingressSeries) appendOverflow(list []*pathSeries) []*pathSeries {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, p := range in.overflow {
		if p != nil {
			list = append(list, p)
		}
	}
	return list
}

// snapshot is a reusable copy of the samples of one path.
type snapshot struct {
	samples []Sample
	buckets []uint64
}

func (c *snapshot) read(p *pathSeries, h *Histogram) {
	c.samples = c.samples[:0]
	c.buckets = c.buckets[:0]
	p.ingress.mu.Lock()
	defer p.ingress.mu.Unlock()
	for _, set := range p.sets {
		s := Sample{key: set.setKey, Requests: set.requests}
		if h != nil {
			start := len(c.buckets)
			c.buckets = set.appendBuckets(c.buckets, h)
			s.Buckets = c.buckets[start:]
			s.Sum = set.sums[h.measurement]
		}
		c.samples = append(c.samples, s)
	}
}
