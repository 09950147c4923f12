package api

import (
	"bufio"
	"fmt"
	"iter"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/stats"
)

// The metrics of routes are written directly in the text format. A prometheus.Registry holds all samples in memory,
// which takes about 75 MB for each scrape of 10,000 locations.

// statusClasses names the elements of stats.Counts.Classes.
var statusClasses = [...]string{"other", "1xx", "2xx", "3xx", "4xx", "5xx"}

// routeMetricSpecs holds the metrics of virtual servers, locations or upstreams. Each of the three uses its own metric
// names, so that summing a metric counts a request only once.
type routeMetricSpecs struct{ requests, receivedBytes, sentBytes, latency metricSpec }

func newRouteMetricSpecs(prefix, noun string, labels ...string) routeMetricSpecs {
	return routeMetricSpecs{
		metricSpec{prefix + "_requests_total", "Total finished client requests of " + noun + ", by the status class that the client received.", labels},
		metricSpec{prefix + "_received_bytes_total", "Total bytes received from the clients of " + noun + ".", labels},
		metricSpec{prefix + "_sent_bytes_total", "Total bytes sent to the clients of " + noun + ".", labels},
		metricSpec{prefix + "_latency_seconds", "Duration of the client requests of " + noun + "; for stream sessions, the time to connect upstream.", labels},
	}
}

// routeMetricsWriter writes the metrics of virtual servers, locations and upstreams. Write errors are kept in the
// bufio.Writer.
type routeMetricsWriter struct {
	*bufio.Writer
	series iter.Seq2[stats.Key, stats.Counts]
}

// writeAll writes every virtual server and upstream, and the locations that have had a request.
func (w routeMetricsWriter) writeAll() {
	w.writeMetricsOfKind(stats.Server, virtualServerMetrics)
	w.writeMetricsOfKind(stats.Location, locationMetrics)
	w.writeMetricsOfKind(stats.Upstream, upstreamMetrics)
	for labels, c := range w.metricFamily(stats.Upstream, failedAttemptsMetric, "counter") {
		fmt.Fprintf(w, "%s{%s} %d\n", failedAttemptsMetric.name, labels, c.FailedAttempts)
	}
}

func (w routeMetricsWriter) writeMetricsOfKind(kind stats.SeriesKind, m routeMetricSpecs) {
	for labels, c := range w.metricFamily(kind, m.requests, "counter") {
		for class, n := range c.Classes {
			if class > 0 || n > 0 {
				fmt.Fprintf(w, "%s{class=%q,%s} %d\n", m.requests.name, statusClasses[class], labels, n)
			}
		}
	}
	for labels, c := range w.metricFamily(kind, m.receivedBytes, "counter") {
		fmt.Fprintf(w, "%s{%s} %d\n", m.receivedBytes.name, labels, c.Received)
	}
	for labels, c := range w.metricFamily(kind, m.sentBytes, "counter") {
		fmt.Fprintf(w, "%s{%s} %d\n", m.sentBytes.name, labels, c.Sent)
	}
	for labels, c := range w.metricFamily(kind, m.latency, "histogram") {
		buckets := c.Latency.Coarse()
		var upTo uint64
		for i, bound := range stats.CoarseBounds {
			upTo += buckets[i]
			fmt.Fprintf(w, "%s_bucket{%s,le=\"%g\"} %d\n", m.latency.name, labels, bound.Seconds(), upTo)
		}
		fmt.Fprintf(w, "%[1]s_bucket{%[2]s,le=\"+Inf\"} %[3]d\n%[1]s_sum{%[2]s} %[4]g\n%[1]s_count{%[2]s} %[3]d\n",
			m.latency.name, labels, c.Latency.Count(), float64(c.LatencySumMicros)/1e6)
	}
}

// metricFamily yields the formatted labels and the counts of each series of the given kind. It first writes m's HELP
// and TYPE lines, if there is any series.
func (w routeMetricsWriter) metricFamily(kind stats.SeriesKind, m metricSpec, metricType string) iter.Seq2[string, stats.Counts] {
	return func(yield func(string, stats.Counts) bool) {
		escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
		first := true
		for key, counts := range w.series {
			if key.Kind != kind || (kind == stats.Location && counts.Requests() == 0) {
				continue
			}
			if first {
				first = false
				fmt.Fprintf(w, "# HELP %[1]s %[2]s\n# TYPE %[1]s %[3]s\n", m.name, m.help, metricType)
			}
			labels := sanitizeLabels(labelValues(key))
			for i, value := range labels {
				labels[i] = m.labels[i] + `="` + escape.Replace(value) + `"`
			}
			if !yield(strings.Join(labels, ","), counts) {
				return
			}
		}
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
