package admin

// MetricSource is a Feature with Prometheus metrics.
type MetricSource interface {
	// Metrics describes all metrics that the feature can have. It is called before the cluster is open, and again for each scrape, so
	// only Metric.Collect may read values. Metrics that need the same costly value share it with sync.OnceValue.
	Metrics() []Metric
}

// MetricType is the type of a Prometheus metric.
type MetricType string

// The types of metrics.
const (
	Counter   MetricType = "counter"
	Gauge     MetricType = "gauge"
	Histogram MetricType = "histogram" // its Collect gets a HistogramSamples
)

// Metric is a Prometheus metric family.
type Metric struct {
	Name   string // with the unit; that of a counter ends in _total
	Help   string
	Type   MetricType
	Labels []string
	// Collect adds the current samples, which must differ in their labels. A metric without samples is left out.
	Collect func(Samples)
	Bounds  []float64 // the upper bounds of a Histogram's buckets, without the last, unbounded one
}

// Samples receives the samples of one Metric. The label values are in the order of Metric.Labels.
type Samples interface {
	Add(value uint64, labelValues ...string)
	AddFloat(value float64, labelValues ...string)
	AddBool(value bool, labelValues ...string) // as 1 or 0
}

// HistogramSamples receives the samples of a Histogram.
type HistogramSamples interface {
	Samples
	AddHistogram(buckets []uint64, sum float64, labelValues ...string) // buckets are not cumulative
}

// CollectEach returns a Metric.Collect function that calls add for each element of a list.
func CollectEach[T any](list func() []T, add func(Samples, T)) func(Samples) {
	return func(out Samples) {
		for _, element := range list() {
			add(out, element)
		}
	}
}
