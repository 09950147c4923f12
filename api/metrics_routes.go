package api

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/stats"
)

// statusClasses names the elements of stats.Counts.Classes.
var statusClasses = [...]string{"other", "1xx", "2xx", "3xx", "4xx", "5xx"}

// routeMetricSpecs holds the metrics of virtual servers, locations or upstreams. Each of the three uses its own metric
// names, so that summing a metric counts a request only once.
type routeMetricSpecs struct{ requests, receivedBytes, sentBytes, latency metricSpec }

func newRouteMetricSpecs(prefix, noun string, labels ...string) routeMetricSpecs {
	byClass := append([]string{"class"}, labels...)
	return routeMetricSpecs{
		metricSpec{prefix + "_requests_total", "Total finished client requests of " + noun + ", by the status class that the client received.", byClass},
		metricSpec{prefix + "_received_bytes_total", "Total bytes received from the clients of " + noun + ".", labels},
		metricSpec{prefix + "_sent_bytes_total", "Total bytes sent to the clients of " + noun + ".", labels},
		metricSpec{prefix + "_latency_seconds", "Duration of the client requests of " + noun + "; for stream sessions, the time to connect upstream.", labels},
	}
}

// routeSample is the counts of a virtual server, location or upstream with the values of its labels.
type routeSample struct {
	labels []string
	stats.CompactCounts
}

// writeRouteMetrics writes the metrics of virtual servers, locations and upstreams.
func writeRouteMetrics(w *metricsWriter, b *lb.Balancer) {
	virtualServerMetrics.write(w, routeSamples(b, stats.Server))
	locationMetrics.write(w, routeSamples(b, stats.Location))
	upstreams := routeSamples(b, stats.Upstream)
	upstreamMetrics.write(w, upstreams)
	w.beginFamily(failedAttemptsMetric, counterType)
	for i := range upstreams {
		w.sample(upstreams[i].FailedAttempts, upstreams[i].labels...)
	}
}

// routeSamples returns the series of one kind that are exported.
func routeSamples(b *lb.Balancer, kind stats.SeriesKind) (list []routeSample) {
	activeOnly := kind == stats.Location || b.NumSeries(kind) > maxListedWithoutTraffic
	for key, counts := range b.Stats(lb.StatsFilter{Kind: kind, ActiveOnly: activeOnly}) {
		list = append(list, routeSample{labelValues(key), counts.Compact()})
	}
	return list
}

func (m *routeMetricSpecs) write(w *metricsWriter, list []routeSample) {
	w.beginFamily(m.requests, counterType)
	for i := range list {
		labels := append([]string{""}, list[i].labels...)
		for class, n := range list[i].Classes {
			if class > 0 || n > 0 {
				labels[0] = statusClasses[class]
				w.sample(n, labels...)
			}
		}
	}
	w.beginFamily(m.receivedBytes, counterType)
	for i := range list {
		w.sample(list[i].Received, list[i].labels...)
	}
	w.beginFamily(m.sentBytes, counterType)
	for i := range list {
		w.sample(list[i].Sent, list[i].labels...)
	}
	w.beginFamily(m.latency, histogramType)
	bounds := formatBounds(stats.CoarseBounds[:])
	for i := range list {
		latency := &list[i].Latency
		w.histogram(bounds, latency.Buckets[:], float64(latency.SumMicros)/1e6, list[i].labels...)
	}
}

// labelValues returns the Prometheus label values of a virtual server, location or upstream, in the order of the label
// names in routeMetricSpecs.
func labelValues(key stats.Key) []string {
	switch {
	case key.Kind == stats.Server:
		return []string{key.Protocol, key.Name}
	case key.Kind == stats.Location:
		return []string{key.Name, key.Location}
	case key.Protocol == "stream":
		return []string{string(config.UpstreamKeyOf(config.InStream, key.Name))}
	}
	return []string{key.Name}
}
