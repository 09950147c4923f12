package api

import (
	"bufio"
	"compress/gzip"
	"context"
	"io"
	"net/http"
	"slices"
	"strconv"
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
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/feature/release"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/monitor"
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
		s.writeSiteMetrics(&metricsWriter{out: out})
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
	if a := s.adminService.Load(); a != nil {
		writeCertificateMetrics(w, a.Certs.ConfiguredCertificates())
		writeOnDemandMetrics(w, a.ACME.OnDemand)
		writeOIDCMetrics(w, a.Logins.Stats())
	}
}

// metricsCollector is a prometheus.Collector that reads the balancer and the node on each scrape. It has the metrics that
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

	certExpiryMetric = metricSpec{
		"weir_tls_certificate_expiry_timestamp_seconds",
		"Unix time at which a server certificate expires; name is its first DNS name.",
		[]string{"file", "name"},
	}
	certNotBeforeMetric = metricSpec{
		"weir_tls_certificate_start_timestamp_seconds",
		"Unix time from which a server certificate is valid.",
		[]string{"file", "name"},
	}
	certRenewalTimeMetric = metricSpec{
		"weir_tls_certificate_renewal_timestamp_seconds",
		"Unix time of the next ACME order for a server certificate.",
		[]string{"file", "name"},
	}
	certPendingMetric = metricSpec{
		"weir_tls_certificate_pending",
		"1 if a server certificate has not been issued or added yet, else 0.",
		[]string{"file", "name"},
	}
	certRenewalFailedMetric = metricSpec{
		"weir_tls_certificate_renewal_failed",
		"1 if the last attempt to obtain or load a new server certificate failed, else 0.",
		[]string{"file", "name"},
	}
	certificateInfo = metricSpec{
		"weir_tls_certificate_info",
		"Always 1; the labels are the issuer and the source (file, acme, local or added) of a server certificate.",
		[]string{"file", "issuer", "name", "source"},
	}
	onDemandStoredMetric    = metricSpec{"weir_tls_on_demand_certificates", "Stored on-demand certificates.", nil}
	onDemandPendingMetric   = metricSpec{"weir_tls_on_demand_pending_orders", "Requested orders and renewals of on-demand certificates in the cluster.", nil}
	onDemandWaitingMetric   = metricSpec{"weir_tls_on_demand_waiting_handshakes", "TLS handshakes that wait for an approval or a certificate.", nil}
	onDemandHandshakesTotal = metricSpec{
		"weir_tls_on_demand_handshakes_total",
		"Total TLS handshakes that found no valid on-demand certificate, by outcome.",
		[]string{"outcome"},
	}

	oidcSessionsMetric  = metricSpec{"weir_oidc_sessions", "Stored OpenID Connect sessions in the cluster.", []string{"provider"}}
	oidcStoreUsedMetric = metricSpec{"weir_oidc_store_used_bytes", "Size of the stored OpenID Connect sessions.", []string{"provider"}}
	oidcStoreSizeMetric = metricSpec{"weir_oidc_store_size_bytes", "Size above which OpenID Connect sessions are ended early.", []string{"provider"}}
	oidcLoginsTotal     = metricSpec{"weir_oidc_logins_total", "Total OpenID Connect callbacks, by outcome.", []string{"outcome", "provider"}}
	oidcRefreshesTotal  = metricSpec{"weir_oidc_refreshes_total", "Total attempts to refresh a session, by outcome.", []string{"outcome", "provider"}}
	oidcLogoutsTotal    = metricSpec{"weir_oidc_logouts_total", "Total OpenID Connect sessions that a logout has ended.", []string{"provider"}}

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

	healthProblemsMetric = metricSpec{
		"weir_health_problems",
		"Problems in the cluster's health summary, as in weir status, by severity: critical, warning or notice.",
		[]string{"severity"},
	}
	healthProblemInfo = metricSpec{
		"weir_health_problem_info",
		"Always 1; the labels describe a problem or notice of the cluster's health summary.",
		[]string{"severity", "kind", "object"},
	}

	configVersionMetric = metricSpec{"weir_configuration_version", "Version of the shared configuration that this node runs; 0 if it has none yet.", nil}
	rolloutInfo         = metricSpec{
		"weir_configuration_rollout_info",
		"Always 1; the labels describe the latest rollout of the shared configuration.",
		[]string{"version", "phase"},
	}
	releaseInfo = metricSpec{
		"weir_release_info",
		"Always 1; the labels describe the latest canary release of an upstream.",
		[]string{"upstream", "canary", "state"},
	}
	releaseRatioMetric = metricSpec{
		"weir_release_canary_ratio",
		"Share of an upstream's clients that its latest release sends to the canary.",
		[]string{"upstream", "canary"},
	}

	degradedNodesMetric  = metricSpec{"weir_cluster_nodes_degraded", "Degraded nodes, by the kind of problem.", []string{"problem"}}
	nodeAliveMetric      = metricSpec{"weir_cluster_node_alive", "1 if a node is reachable from this node, else 0.", []string{"node"}}
	nodeCapabilityMetric = metricSpec{"weir_cluster_capability", "1 if this node has a capability, else 0.", []string{"capability"}}
	quorumMetric         = metricSpec{"weir_cluster_quorum", "1 if the cluster has a quorum and can commit changes, else 0.", nil}
	leaderMetric         = metricSpec{"weir_cluster_leader", "1 if this node is the Raft leader, else 0.", nil}
	appliedIndexMetric   = metricSpec{"weir_cluster_applied_index", "Raft log index of the last change applied on this node.", nil}
)

// The metrics of virtual IPs and BGP.
var (
	virtualIPHoldersMetric = metricSpec{"weir_cluster_address_nodes", "Nodes that hold a virtual IP; 1 except during a failover.", []string{"address"}}
	hookFailuresTotal      = metricSpec{
		"weir_virtual_ip_hook_failures_total",
		"Total failed runs of a virtual IP's hook on this node.",
		[]string{"address"},
	}

	bgpSessionUpMetric = metricSpec{"weir_bgp_session_up", "1 if the BGP session with a neighbor is established, else 0.", []string{"neighbor"}}
	bgpRoutesMetric    = metricSpec{"weir_bgp_announced_routes", "Addresses that this node announces to a BGP neighbor.", []string{"neighbor"}}
	bgpErrorsTotal     = metricSpec{"weir_bgp_session_errors_total", "Total failed attempts and lost sessions with a BGP neighbor.", []string{"neighbor"}}
	bgpLastErrorMetric = metricSpec{
		"weir_bgp_session_last_error_timestamp_seconds",
		"Unix time of the last error with a BGP neighbor; reason is connect, closed, hold_timer, notification or protocol.",
		[]string{"neighbor", "reason"},
	}
)

// The deprecated metrics. Each has the same values as the metric that replaces it.
var (
	deprecatedInFlightRequests     = metricSpec{"weir_requests_in_work", deprecatedFor(inFlightRequestsMetric), nil}
	deprecatedServerActiveRequests = metricSpec{"weir_upstream_server_requests_in_work", deprecatedFor(serverActiveRequests), serverActiveRequests.labels}
	deprecatedDegradedNodes        = metricSpec{"weir_cluster_nodes_ailing", deprecatedFor(degradedNodesMetric), []string{"trouble"}}
)

// deprecatedFor returns the help text of a deprecated metric.
func deprecatedFor(replacement metricSpec) string {
	return "Deprecated: use " + replacement.name + ". " + replacement.help
}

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
	c.emitGauge(deprecatedInFlightRequests, float64(a.RequestsInFlight))
	c.collectTLSHandshakes(a.TLS)
	for name, z := range a.Caches {
		c.collectCache(name, z)
	}
	c.collectLimitZones(a.Limits, a.StreamLimits)
	exported, dropped := m.Balancer.SpanCounts()
	c.emitCounter(spansExportedTotal, float64(exported))
	c.emitCounter(spansDroppedTotal, float64(dropped))
	c.collectResolvers()
	c.collectCluster()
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

func (c *metricsScrape) collectCluster() {
	a := c.adminService.Load()
	if a == nil {
		return
	}
	overview := a.Monitor.Overview(context.Background())
	c.collectClusterHealth(overview.Problems)
	c.collectReleases(a.Releases.Releases())
	c.collectSharedConfig(a.Rollouts)
	status := a.Monitor.LocalStatus()
	c.emitGauge(appliedIndexMetric, float64(status.Applied))
	c.collectBGP(status.BGP)
	if status.Cluster == nil {
		return
	}
	c.emitGauge(quorumMetric, boolToFloat(status.Cluster.Quorum))
	c.emitGauge(leaderMetric, boolToFloat(status.Cluster.Role == admin.RoleLeader))
	c.collectDegradedNodes(status.Cluster, overview.OutOfSync)
	has := a.Env.Cluster.SelfCapabilities().Names()
	for _, name := range capability.All.Names() {
		c.emitGauge(nodeCapabilityMetric, boolToFloat(slices.Contains(has, name)), name)
	}
	c.collectVirtualIPs(status.Cluster.VirtualIPs)
	for _, m := range a.Env.Nodes() {
		c.emitGauge(nodeAliveMetric, boolToFloat(m.Alive), m.String())
	}
}

func (c *metricsScrape) collectDegradedNodes(status *monitor.ClusterStatus, outOfSync int) {
	emit := func(problem, deprecatedLabel string, nodes int) {
		c.emitGauge(degradedNodesMetric, float64(nodes), problem)
		c.emitGauge(deprecatedDegradedNodes, float64(nodes), deprecatedLabel)
	}
	emit("out_of_sync", "out_of_step", outOfSync)
	emit("configuration_drift", "another_configuration", len(status.ConfigDiffs))
	emit("older_version", "older_version", len(status.Outdated))
}

func (c *metricsScrape) collectClusterHealth(problems []admin.Problem) {
	counts := map[admin.Severity]float64{}
	distinct := map[[3]string]bool{} // the failing servers of an upstream share a series
	for _, p := range problems {
		counts[p.Severity]++
		distinct[[3]string{string(p.Severity), p.Kind, p.Object}] = true
	}
	for labels := range distinct {
		c.emitGauge(healthProblemInfo, 1, labels[:]...)
	}
	for _, severity := range admin.Severities() {
		c.emitGauge(healthProblemsMetric, counts[severity], string(severity))
	}
}

// collectReleases emits the latest release of each upstream. list is sorted newest first.
func (c *metricsScrape) collectReleases(list []*release.Release) {
	seen := map[string]bool{}
	for _, r := range list {
		if seen[r.Upstream] {
			continue
		}
		seen[r.Upstream] = true
		c.emitGauge(releaseInfo, 1, r.Upstream, r.To, string(r.State))
		c.emitGauge(releaseRatioMetric, float64(r.CanaryPercent())/100, r.Upstream, r.To)
	}
}

func (c *metricsScrape) collectSharedConfig(service *rollout.Service) {
	if service == nil {
		return
	}
	if version, shared := service.ActiveVersion(); shared {
		c.emitGauge(configVersionMetric, float64(version))
	}
	if r := service.LatestRollout(); r != nil {
		c.emitGauge(rolloutInfo, 1, strconv.Itoa(r.Version), string(r.Phase))
	}
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
