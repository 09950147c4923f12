package api

import (
	"bufio"
	"compress/gzip"
	"io"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/statuszone"
)

// Metrics implements lb.AdminHandlerFactory. It serves this node's counters in the Prometheus format.
func (s *Server) Metrics() http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(&metricsCollector{s}, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		var to io.Writer = w
		if acceptsGzip(request) {
			w.Header().Set("Content-Encoding", "gzip")
			compressed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // fails only for an invalid level
			defer compressed.Close()
			to = compressed
		}
		out := bufio.NewWriterSize(to, 32<<10)
		families, _ := r.Gather() // on error, Gather still returns what it could collect
		for _, f := range families {
			_, _ = expfmt.MetricFamilyToText(out, f) // fails only if the client has disconnected
		}
		streamed := &metricsWriter{out: out}
		s.writeSiteMetrics(streamed)
		s.writeFeatureMetrics(streamed)
		_ = out.Flush() // fails only if the client has disconnected
	})
}

// acceptsGzip reports whether Accept-Encoding lists gzip with a quality above zero.
func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(strings.ReplaceAll(r.Header.Get("Accept-Encoding"), " ", ""), ",") {
		if name, quality, found := strings.Cut(coding, ";q="); name == "gzip" {
			return !found || strings.Trim(quality, "0.") != ""
		}
	}
	return false
}

// maxListedWithoutTraffic is the number of virtual servers, upstreams or status zones up to which those without traffic have
// counters. Zeros let rate() see the first request, but take 10 KB per site.
const maxListedWithoutTraffic = lb.MaxListedWithoutTraffic

// writeSiteMetrics writes the metrics whose number grows with that of the sites.
func (s *Server) writeSiteMetrics(w *metricsWriter) {
	writeRouteMetrics(w, s.Balancer)
	writeZoneMetrics(w, s.Balancer.ProcessStats())
	writeUpstreamServerMetrics(w, s.Balancer)
}

// metricsCollector is a prometheus.Collector that reads the balancer on each scrape. It has those of its metrics that
// writeSiteMetrics lacks.
type metricsCollector struct{ *Server }

// metricSpec describes a metric by its name, help text and labels.
type metricSpec struct {
	name, help string
	labels     []string
}

// The exported metrics. Names include the unit, and counters end in _total.
var (
	buildInfoMetric        = metricSpec{"weir_build_info", "Always 1; the version label is the version of weir.", []string{"version"}}
	configLoadTimeMetric   = metricSpec{"weir_configuration_load_timestamp_seconds", "Unix time at which the active configuration was loaded.", nil}
	connectionsTotal       = metricSpec{"weir_connections_accepted_total", "Total client connections accepted.", nil}
	openConnectionsMetric  = metricSpec{"weir_connections", "Open client connections, by state: active (a request is in flight) or idle.", []string{"state"}}
	requestsTotal          = metricSpec{"weir_requests_total", "Total client requests received.", nil}
	inFlightRequestsMetric = metricSpec{"weir_requests_in_flight", "Client requests currently in flight.", nil}
	handshakesTotal        = metricSpec{"weir_tls_handshakes_total", "Total TLS handshakes with clients, by outcome.", []string{"outcome"}}

	zoneRequestsTotal  = metricSpec{"weir_zone_requests_total", "Total HTTP requests or stream sessions in a status_zone.", []string{"kind", "zone"}}
	zoneResponsesTotal = metricSpec{"weir_zone_responses_total", "Total responses in a status_zone, by status code.", []string{"code", "kind", "zone"}}
	zoneReceivedBytes  = metricSpec{"weir_zone_received_bytes_total", "Total bytes received from clients in a status_zone.", []string{"kind", "zone"}}
	zoneSentBytes      = metricSpec{"weir_zone_sent_bytes_total", "Total bytes sent to clients in a status_zone.", []string{"kind", "zone"}}

	virtualServerMetrics = newRouteMetricSpecs("weir_virtual_server", "a virtual server", "protocol", "virtual_server")
	locationMetrics      = newRouteMetricSpecs("weir_location", "a location", "virtual_server", "location")
	upstreamMetrics      = newRouteMetricSpecs("weir_upstream", "an upstream", "upstream")

	failedAttemptsMetric = metricSpec{
		"weir_upstream_failed_attempts_total",
		"Total failed attempts at the servers of an upstream, including those that a retry hid from the client.",
		[]string{"upstream"},
	}

	serverStateMetric = metricSpec{
		"weir_upstream_server_state",
		"Always 1; the state label is the current state of the upstream server.",
		[]string{"server", "state", "upstream"},
	}
	serverRequestsTotal  = metricSpec{"weir_upstream_server_requests_total", "Total requests sent to an upstream server.", []string{"server", "upstream"}}
	serverActiveRequests = metricSpec{
		"weir_upstream_server_requests_in_flight",
		"Requests currently in flight to an upstream server.",
		[]string{"server", "upstream"},
	}
	serverResponsesTotal = metricSpec{
		"weir_upstream_server_responses_total",
		"Total responses from an upstream server, by status code.",
		[]string{"code", "server", "upstream"},
	}
	serverResponseSeconds = metricSpec{
		"weir_upstream_server_response_seconds",
		"Time an upstream server took to send a complete response.",
		[]string{"server", "upstream"},
	}
	serverFailsTotal = metricSpec{
		"weir_upstream_server_fails_total",
		"Total failed attempts to proxy to an upstream server.",
		[]string{"server", "upstream"},
	}
	serverErrorsTotal = metricSpec{
		"weir_upstream_server_errors_total",
		"Total errors of an upstream server, including truncated responses and gRPC errors.",
		[]string{"server", "upstream"},
	}
	serverHealthChecksTotal = metricSpec{
		"weir_upstream_server_checks_total",
		"Total health checks that this node sent to an upstream server, by outcome.",
		[]string{"outcome", "server", "upstream"},
	}
	serverUnavailableTotal = metricSpec{
		"weir_upstream_server_unavailable_total",
		"Total times an upstream server was marked unavailable after max_fails failures.",
		[]string{"server", "upstream"},
	}
	upstreamQueuedRequests = metricSpec{"weir_upstream_queued_requests", "Requests waiting in the queue of an upstream.", []string{"upstream"}}
	upstreamStickyMisses   = metricSpec{
		"weir_upstream_sticky_misses_total",
		"Total requests with a sticky session that did not get its server, by cause.",
		[]string{"cause", "upstream"},
	}

	cacheResponsesTotal = metricSpec{"weir_cache_responses_total", "Total responses that used a cache, by cache status.", []string{"cache", "status"}}
	cacheSentBytes      = metricSpec{"weir_cache_sent_bytes_total", "Total bytes of responses that used a cache, by cache status.", []string{"cache", "status"}}
	cacheSizeBytes      = metricSpec{"weir_cache_size_bytes", "Disk space used by a cache.", []string{"cache"}}
	cacheMaxBytes       = metricSpec{"weir_cache_max_size_bytes", "Disk space limit of a cache (max_size); absent if it has none.", []string{"cache"}}

	limitOutcomesTotal = metricSpec{
		"weir_limit_outcomes_total",
		"Total requests checked by a limit_req or limit_conn zone, by outcome.",
		[]string{"zone", "outcome"},
	}

	spansExportedTotal = metricSpec{"weir_otel_spans_exported_total", "Total OpenTelemetry spans that the collector accepted.", nil}
	spansDroppedTotal  = metricSpec{
		"weir_otel_spans_dropped_total",
		"Total OpenTelemetry spans lost because the collector failed, rejected them or was too slow.",
		nil,
	}

	resolverResponsesTotal = metricSpec{
		"weir_resolver_responses_total",
		"Total DNS responses received by a resolver, by outcome.",
		[]string{"resolver", "outcome"},
	}
)

func (m *metricSpec) desc() *prometheus.Desc {
	return prometheus.NewDesc(m.name, m.help, m.labels, nil)
}

// Describe implements prometheus.Collector. It sends nothing, because the set of metrics depends on the configuration.
func (m *metricsCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *metricsCollector) Collect(out chan<- prometheus.Metric) {
	c := &metricsScrape{m, out}
	a := m.Balancer.ProcessStats()
	c.emitGauge(buildInfoMetric, 1, m.Version)
	c.emitGauge(configLoadTimeMetric, float64(a.ConfigLoadedAt.UnixMilli())/1000)
	c.emitCounter(connectionsTotal, float64(a.AcceptedConns))
	c.emitGauge(openConnectionsMetric, float64(a.OpenConns-a.IdleConns), "active")
	c.emitGauge(openConnectionsMetric, float64(a.IdleConns), "idle")
	c.emitCounter(requestsTotal, float64(a.Requests))
	c.emitGauge(inFlightRequestsMetric, float64(a.RequestsInFlight))
	c.collectTLSHandshakes(a.TLS)
	for name, z := range a.Caches {
		c.collectCache(name, z)
	}
	c.collectLimitZones(a.Limits, a.StreamLimits)
	exported, dropped := m.Balancer.SpanCounts()
	c.emitCounter(spansExportedTotal, float64(exported))
	c.emitCounter(spansDroppedTotal, float64(dropped))
	c.collectResolvers()
}

// metricsScrape is the state of one Collect call.
type metricsScrape struct {
	*metricsCollector
	out chan<- prometheus.Metric
}

func (c *metricsScrape) emitGauge(m metricSpec, v float64, labels ...string) {
	c.out <- prometheus.MustNewConstMetric(m.desc(), prometheus.GaugeValue, v, sanitizeLabels(labels)...)
}

func (c *metricsScrape) emitCounter(m metricSpec, v float64, labels ...string) {
	c.out <- prometheus.MustNewConstMetric(m.desc(), prometheus.CounterValue, v, sanitizeLabels(labels)...)
}

func sanitizeLabels(labels []string) []string {
	for i := range labels {
		labels[i] = sanitizeLabel(labels[i])
	}
	return labels
}

func (c *metricsScrape) collectTLSHandshakes(t *statuszone.TLSCounters) {
	for name, o := range map[string]statuszone.HandshakeOutcome{
		"new":                  statuszone.FullHandshake,
		"resumed":              statuszone.SessionResumed,
		"failed":               statuszone.OtherFailure,
		"no_common_protocol":   statuszone.NoCommonProtocol,
		"no_common_cipher":     statuszone.NoCommonCipher,
		"timed_out":            statuszone.TimedOut,
		"certificate_rejected": statuszone.ServerCertRejected,
	} {
		c.emitCounter(handshakesTotal, float64(t.OutcomeCount(o)), name)
	}
}

// collectLimitZones emits the metrics of limit_req and limit_conn zones. An http and a stream zone of the same name are
// summed, because they have the same labels.
func (c *metricsScrape) collectLimitZones(blocks ...limit.Zones) {
	sums := map[string][zone.NumOutcomes]uint64{}
	for _, zones := range blocks {
		for name, z := range zones {
			sum := sums[name]
			for outcome, n := range z.OutcomeCounters().Counts() {
				sum[outcome] += n
			}
			sums[name] = sum
		}
	}
	for name, sum := range sums {
		c.collectLimitZone(name, sum)
	}
}

func (c *metricsScrape) collectLimitZone(name string, n [zone.NumOutcomes]uint64) {
	for outcome, label := range map[zone.Outcome]string{
		zone.Passed:         "passed",
		zone.Delayed:        "delayed",
		zone.Rejected:       "rejected",
		zone.DelayedDryRun:  "delayed_dry_run",
		zone.RejectedDryRun: "rejected_dry_run",
	} {
		c.emitCounter(limitOutcomesTotal, float64(n[outcome]), name, label)
	}
}

func (c *metricsScrape) collectResolvers() {
	for name, z := range c.Resolver.Status() {
		r := &z.Responses
		for label, n := range map[string]uint64{
			"ok": r.NoError, "format_error": r.FormatError, "server_failure": r.ServerFailure, "not_found": r.NotFound,
			"unimplemented": r.Unimplemented, "refused": r.Refused, "timed_out": r.TimedOut, "unknown": r.Unknown,
		} {
			c.emitCounter(resolverResponsesTotal, float64(n), name, label)
		}
	}
}

func (c *metricsScrape) collectCache(name string, z *cache.Zone) {
	for s := request.CacheNone + 1; s < request.NumCacheStatuses; s++ {
		n := z.CountsForStatus(s)
		c.emitCounter(cacheResponsesTotal, float64(n.Responses), name, s.String())
		c.emitCounter(cacheSentBytes, float64(n.Bytes), name, s.String())
	}
	size := z.Stats()
	c.emitGauge(cacheSizeBytes, float64(size.DiskBytes), name)
	if size.MaxSize > 0 {
		c.emitGauge(cacheMaxBytes, float64(size.MaxSize), name)
	}
}
