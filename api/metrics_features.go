package api

// writeFeatureMetrics writes the metrics of each admin.MetricSource.
func (s *Server) writeFeatureMetrics(w *metricsWriter) {
	a := s.adminService.Load()
	if a == nil {
		return
	}
	for _, m := range a.Env.Metrics() {
		w.beginFamily(metricSpec{name: m.Name, help: m.Help, labels: m.Labels}, string(m.Type))
		m.Collect(featureSamples{w: w, bounds: formatFloatBounds(m.Bounds)})
	}
}

// featureSamples implements admin.HistogramSamples.
type featureSamples struct {
	w      *metricsWriter
	bounds []string
}

func (s featureSamples) Add(value uint64, labelValues ...string) { s.w.sample(value, labelValues...) }

func (s featureSamples) AddFloat(value float64, labelValues ...string) {
	s.w.floatSample(value, labelValues...)
}

func (s featureSamples) AddBool(value bool, labelValues ...string) {
	if value {
		s.Add(1, labelValues...)
	} else {
		s.Add(0, labelValues...)
	}
}

func (s featureSamples) AddHistogram(buckets []uint64, sum float64, labelValues ...string) {
	s.w.histogram(s.bounds, buckets, sum, labelValues...)
}
