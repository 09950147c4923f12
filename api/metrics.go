package api

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/upstream"
)

// Metrics implements lb.Admin. It serves this node's counters in the Prometheus format.
func (s *Server) Metrics() http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(&metrics{s}, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})
}

// metrics is a prometheus.Collector that reads the balancer and the node on each scrape.
type metrics struct{ *Server }

// metric describes a metric by its name, help text and labels.
type metric struct {
	name, help string
	labels     []string
}

// The exported metrics. Names include the unit, and counters end in _total.
var (
	buildInfo         = metric{"weir_build_info", "The version of weir, as a label.", []string{"version"}}
	loadTime          = metric{"weir_configuration_load_timestamp_seconds", "When the configuration came into force.", nil}
	connectionsTotal  = metric{"weir_connections_accepted_total", "Connections that clients have opened.", nil}
	connectionsActive = metric{"weir_connections", "Connections of clients, by whether a request of them is in work.", []string{"state"}}
	requestsTotal     = metric{"weir_requests_total", "Requests of clients.", nil}
	requestsCurrent   = metric{"weir_requests_in_work", "Requests of clients that have no whole reply yet.", nil}
	handshakesTotal   = metric{"weir_tls_handshakes_total", "TLS handshakes with clients, by how they ended.", []string{"outcome"}}
	certificateExpiry = metric{"weir_tls_certificate_expiry_timestamp_seconds", "When a certificate expires that servers show; name is the first that it is for.", []string{"file", "name"}}

	zoneRequests  = metric{"weir_zone_requests_total", "Requests of a status_zone of servers or locations, or sessions of one of stream.", []string{"kind", "zone"}}
	zoneResponses = metric{"weir_zone_responses_total", "Replies of a status_zone, by status.", []string{"kind", "zone", "code"}}
	zoneReceived  = metric{"weir_zone_received_bytes_total", "Bytes from the clients of a status_zone.", []string{"kind", "zone"}}
	zoneSent      = metric{"weir_zone_sent_bytes_total", "Bytes to the clients of a status_zone.", []string{"kind", "zone"}}

	serverState     = metric{"weir_upstream_server_state", "1 for the state that a server of an upstream is in.", []string{"upstream", "server", "state"}}
	serverRequests  = metric{"weir_upstream_server_requests_total", "Requests sent to a server.", []string{"upstream", "server"}}
	serverActive    = metric{"weir_upstream_server_requests_in_work", "Requests that a server has in work.", []string{"upstream", "server"}}
	serverResponses = metric{"weir_upstream_server_responses_total", "Replies of a server, by status.", []string{"upstream", "server", "code"}}
	serverSeconds   = metric{"weir_upstream_server_response_seconds", "How long a server took for whole replies.", []string{"upstream", "server"}}
	serverFails     = metric{"weir_upstream_server_fails_total", "Attempts that failed at a server.", []string{"upstream", "server"}}
	serverChecks    = metric{"weir_upstream_server_checks_total", "Health checks of a server by this node.", []string{"upstream", "server", "outcome"}}
	serverUnavail   = metric{"weir_upstream_server_unavailable_total", "How often failures have shut a server out (max_fails).", []string{"upstream", "server"}}
	queued          = metric{"weir_upstream_queued_requests", "Requests that wait for a server of an upstream.", []string{"upstream"}}

	cacheResponses = metric{"weir_cache_responses_total", "Replies of a cache, by what was found in it.", []string{"cache", "status"}}
	cacheSent      = metric{"weir_cache_sent_bytes_total", "Bytes of replies of a cache, by what was found in it.", []string{"cache", "status"}}
	cacheBytes     = metric{"weir_cache_size_bytes", "Bytes on disk that a cache takes.", []string{"cache"}}
	cacheMax       = metric{"weir_cache_max_size_bytes", "Bytes on disk that a cache may take; it has none without a bound.", []string{"cache"}}

	limitOutcomes = metric{"weir_limit_outcomes_total", "What became of requests at a zone of limit_req or limit_conn.", []string{"zone", "outcome"}}

	resolverResponses = metric{"weir_resolver_responses_total", "Answers of the name servers of a resolver, by what they said.", []string{"resolver", "outcome"}}

	nodesDegraded = metric{"weir_cluster_nodes_ailing", "Nodes that are there and do not go along with the others, by what is wrong.", []string{"trouble"}}
	nodeAlive     = metric{"weir_cluster_node_alive", "1 for a node of the cluster that this node hears of, else 0.", []string{"node"}}
	quorum        = metric{"weir_cluster_quorum", "1 while the cluster can agree on changes, else 0.", nil}
	isLeader      = metric{"weir_cluster_leader", "1 on the node that leads, else 0.", nil}
	addressNodes  = metric{"weir_cluster_address_nodes", "Nodes that hold a virtual address: 1, unless it is about to move.", []string{"address"}}
	appliedIndex  = metric{"weir_cluster_applied_index", "The last agreed change that is in force on this node.", nil}
)

func (m *metric) desc() *prometheus.Desc { return prometheus.NewDesc(m.name, m.help, m.labels, nil) }

// Describe implements prometheus.Collector. It sends nothing, because the set of metrics depends on the configuration.
func (m *metrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	c := &scrape{m, out}
	a := m.Balancer.Activity()
	c.gauge(buildInfo, 1, m.Version)
	c.gauge(loadTime, float64(a.Loaded.UnixMilli())/1000)
	c.counter(connectionsTotal, float64(a.Accepted))
	c.gauge(connectionsActive, float64(a.Active-a.Idle), "active")
	c.gauge(connectionsActive, float64(a.Idle), "idle")
	c.counter(requestsTotal, float64(a.Requests))
	c.gauge(requestsCurrent, float64(a.Busy))
	c.handshakes(a.TLS)
	for name, z := range a.ServerZones {
		c.zone("server", name, z)
	}
	for name, z := range a.LocationZones {
		c.zone("location", name, z)
	}
	for name, z := range a.StreamZones {
		c.zone("stream", name, z)
	}
	for name, z := range a.Caches {
		c.cache(name, z)
	}
	c.limits(a.Limits, a.StreamLimits)
	c.certificates()
	c.resolvers()
	c.upstreams()
	c.cluster()
}

// scrape is the state of one Collect call.
type scrape struct {
	*metrics
	out chan<- prometheus.Metric
}

func (c *scrape) gauge(of metric, v float64, labels ...string) {
	c.out <- prometheus.MustNewConstMetric(of.desc(), prometheus.GaugeValue, v, sanitizeLabels(labels)...)
}

func (c *scrape) counter(of metric, v float64, labels ...string) {
	c.out <- prometheus.MustNewConstMetric(of.desc(), prometheus.CounterValue, v, sanitizeLabels(labels)...)
}

// sanitizeLabels makes label values valid UTF-8, as Prometheus requires. Names in a configuration can be arbitrary
// bytes.
func sanitizeLabels(labels []string) []string {
	for i := range labels {
		labels[i] = strings.ToValidUTF8(labels[i], "\uFFFD")
	}
	return labels
}

func (c *scrape) handshakes(t *statuszone.TLS) {
	for name, o := range map[string]statuszone.Outcome{
		"new": statuszone.FullHandshake, "resumed": statuszone.Resumed, "failed": statuszone.Failed, "no_common_protocol": statuszone.NoCommonProtocol,
		"no_common_cipher": statuszone.NoCommonCipher, "timed_out": statuszone.TimedOut, "certificate_rejected": statuszone.PeerRejected,
	} {
		c.counter(handshakesTotal, float64(t.Get(o)), name)
	}
}

func (c *scrape) zone(kind, name string, z *statuszone.Zone) {
	n := z.Counts()
	c.counter(zoneRequests, float64(n.Requests()), kind, name)
	c.counter(zoneReceived, float64(n.Received), kind, name)
	c.counter(zoneSent, float64(n.Sent), kind, name)
	for status, responses := range n.Statuses {
		c.counter(zoneResponses, float64(responses), kind, name, strconv.Itoa(status))
	}
}

// certificates reports each file once. Among certificates with the same name, the earliest expiry counts.
func (c *scrape) certificates() {
	ends := map[[2]string]time.Time{}
	for _, cert := range c.Balancer.Certificates() {
		key := [2]string{cert.File, cert.Names[0]}
		if end, seen := ends[key]; !seen || cert.Until.Before(end) {
			ends[key] = cert.Until
		}
	}
	for key, end := range ends {
		c.gauge(certificateExpiry, float64(end.Unix()), key[0], key[1])
	}
}

// limits adds up zones of http and stream that have the same name, because they share their series.
func (c *scrape) limits(blocks ...limit.Zones) {
	sums := map[string][zone.NumOutcomes]uint64{}
	for _, zones := range blocks {
		for name, z := range zones {
			sum := sums[name]
			for outcome, n := range z.Tally().Counts() {
				sum[outcome] += n
			}
			sums[name] = sum
		}
	}
	for name, sum := range sums {
		c.limit(name, sum)
	}
}

func (c *scrape) limit(name string, n [zone.NumOutcomes]uint64) {
	for outcome, word := range map[zone.Outcome]string{
		zone.Passed: "passed", zone.Delayed: "delayed", zone.Rejected: "rejected", zone.DelayedDryRun: "delayed_dry_run", zone.RejectedDryRun: "rejected_dry_run",
	} {
		c.counter(limitOutcomes, float64(n[outcome]), name, word)
	}
}

func (c *scrape) resolvers() {
	for name, z := range c.Resolver.Status() {
		r := &z.Responses
		for word, n := range map[string]uint64{
			"ok": r.NoError, "format_error": r.FormatError, "server_failure": r.ServerFailure, "not_found": r.NotFound,
			"unimplemented": r.Unimplemented, "refused": r.Refused, "timed_out": r.TimedOut, "unknown": r.Unknown,
		} {
			c.counter(resolverResponses, float64(n), name, word)
		}
	}
}

func (c *scrape) cache(name string, z *cache.Zone) {
	for s := request.CacheNone + 1; s < request.NumCacheStatuses; s++ {
		n := z.CountFor(s)
		c.counter(cacheResponses, float64(n.Responses), name, s.String())
		c.counter(cacheSent, float64(n.Bytes), name, s.String())
	}
	size := z.Stats()
	c.gauge(cacheBytes, float64(size.Size), name)
	if size.MaxSize > 0 {
		c.gauge(cacheMax, float64(size.MaxSize), name)
	}
}

func (c *scrape) upstreams() {
	for _, u := range c.Balancer.Upstreams("") {
		name := string(u.Config.Key())
		c.gauge(queued, float64(u.Queued), name)
		checks := map[string]health.Counts{}
		for _, p := range c.Balancer.HealthCheckStatus(u.Config.Key()) {
			sum := checks[p.Peer.Addr]
			checks[p.Peer.Addr] = health.Counts{Checks: sum.Checks + p.Counts.Checks, Fails: sum.Fails + p.Counts.Fails}
		}
		byAddr := map[string][]*upstream.PeerStatus{}
		for i := range u.Pool.Peers {
			p := &u.Pool.Peers[i]
			byAddr[p.Addr] = append(byAddr[p.Addr], p)
		}
		for addr, peers := range byAddr {
			c.server(name, addr, peers)
			if n, checked := checks[addr]; checked {
				c.counter(serverChecks, float64(n.Checks-n.Fails), name, addr, "passed")
				c.counter(serverChecks, float64(n.Fails), name, addr, "failed")
			}
		}
	}
}

// server reports the peers that have one address as one server: the sums of their counters, and their most usable state.
func (c *scrape) server(name, addr string, peers []*upstream.PeerStatus) {
	sum := upstream.PeerStatus{State: peers[0].State, Responses: map[int]uint64{}}
	buckets, timed := map[float64]uint64{}, uint64(0)
	for _, p := range peers {
		sum.State = min(sum.State, p.State)
		sum.Requests += p.Requests
		sum.Active += p.Active
		sum.Fails += p.Fails
		sum.Unavail += p.Unavail
		sum.Latencies.Sum += p.Latencies.Sum
		for status, n := range p.Responses {
			sum.Responses[status] += n
		}
		p.Latencies.EachBucket(func(bound time.Duration, upTo uint64) {
			if bound > 0 {
				buckets[bound.Seconds()] += upTo
			} else {
				timed += upTo
			}
		})
	}
	c.gauge(serverState, 1, name, addr, sum.State.String())
	c.counter(serverRequests, float64(sum.Requests), name, addr)
	c.gauge(serverActive, float64(sum.Active), name, addr)
	c.counter(serverFails, float64(sum.Fails), name, addr)
	c.counter(serverUnavail, float64(sum.Unavail), name, addr)
	for status, n := range sum.Responses {
		if status != 0 {
			c.counter(serverResponses, float64(n), name, addr, strconv.Itoa(status))
		}
	}
	c.out <- prometheus.MustNewConstHistogram(serverSeconds.desc(), timed, sum.Latencies.Sum.Seconds(), buckets, sanitizeLabels([]string{name, addr})...)
}

func (c *scrape) cluster() {
	node := c.node.Load()
	if node == nil {
		return
	}
	status := (*node).Status()
	c.gauge(appliedIndex, float64(status.Applied))
	if status.Cluster == nil {
		return
	}
	c.gauge(quorum, boolToFloat(status.Cluster.Quorum))
	c.gauge(isLeader, boolToFloat(status.Cluster.Part == "leader"))
	for problem, n := range map[string]int{
		"out_of_step": len(status.Cluster.Straying), "another_configuration": len(status.Cluster.Differing), "older_version": len(status.Cluster.Older),
	} {
		c.gauge(nodesDegraded, float64(n), problem)
	}
	for _, a := range status.Cluster.Addresses {
		c.gauge(addressNodes, float64(len(a.Nodes)), a.Address)
	}
	for _, m := range (*node).Members() {
		c.gauge(nodeAlive, boolToFloat(m.Alive), m.String())
	}
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
