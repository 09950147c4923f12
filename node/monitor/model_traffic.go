package monitor

import (
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// RouteStatsList holds the cumulative statistics of virtual servers, locations and upstreams, summed over nodes.
type RouteStatsList struct {
	Time time.Time `json:"time"`
	admin.Coverage
	BoundsMS []float64    `json:"bounds_ms"` // upper bounds of the latency buckets; an extra last bucket is unbounded
	Routes   []RouteStats `json:"routes"`    // virtual servers, locations and upstreams
}

// RouteStats holds the request statistics of one virtual server, location or upstream.
type RouteStats struct {
	stats.Key
	Requests       uint64           `json:"requests"`
	Errors         uint64           `json:"errors"` // 5xx responses to clients
	FailedAttempts uint64           `json:"failed_attempts"`
	Responses      ResponseCounts   `json:"responses"`
	Received       uint64           `json:"received"` // bytes received
	Sent           uint64           `json:"sent"`     // bytes sent
	Latency        LatencyHistogram `json:"latency"`
	Upstreams      []string         `json:"upstreams,omitempty"` // those that a virtual server or location names without variables
	Origin         string           `json:"origin,omitempty"`    // the object that it was generated from, such as "Ingress shop/web"
}

// ResponseCounts counts responses by status class.
type ResponseCounts struct {
	Other         uint64 `json:"other"`
	Informational uint64 `json:"1xx"`
	Success       uint64 `json:"2xx"`
	Redirect      uint64 `json:"3xx"`
	ClientError   uint64 `json:"4xx"`
	ServerError   uint64 `json:"5xx"`
}

// LatencyHistogram is a latency histogram with its percentiles.
type LatencyHistogram struct {
	Buckets []uint64 `json:"buckets"` // sample count per bucket, not cumulative
	SumMS   float64  `json:"sum_ms"`
	Percentiles
}

// Percentiles are estimated from a stats.Histogram, to within 5%. They are 0 without samples.
type Percentiles struct {
	P50 float64 `json:"p50_ms"`
	P95 float64 `json:"p95_ms"`
	P99 float64 `json:"p99_ms"`
}

// PercentilesOf returns the percentiles of h.
func PercentilesOf(h *stats.Histogram) Percentiles {
	return Percentiles{stats.Milliseconds(h.Quantile(0.5)), stats.Milliseconds(h.Quantile(0.95)), stats.Milliseconds(h.Quantile(0.99))}
}

func newRouteStats(k stats.Key, c *stats.Counts) RouteStats {
	n := &c.Classes
	buckets := c.Latency.Coarse()
	return RouteStats{
		Key: k, Requests: c.Requests(), Errors: c.Errors(), FailedAttempts: c.FailedAttempts,
		Responses: ResponseCounts{n[0], n[1], n[2], n[3], n[4], n[5]}, Received: c.Received, Sent: c.Sent,
		Latency: LatencyHistogram{buckets[:], float64(c.LatencySumMicros) / 1e3, PercentilesOf(&c.Latency)},
	}
}

// TopRankings ranks the clients and paths of the whole cluster.
type TopRankings struct {
	admin.Coverage
	WindowMS int64 `json:"window_ms"`
	Rankings
}

// Rankings holds the clients and paths with the most requests, those with the most 5xx responses, and the slowest paths.
type Rankings struct {
	Clients         []stats.TopRow `json:"clients"`
	ClientsByErrors []stats.TopRow `json:"clients_by_errors"`
	Paths           []stats.TopRow `json:"paths"`
	PathsByErrors   []stats.TopRow `json:"paths_by_errors"`
	PathsByLatency  []stats.TopRow `json:"paths_by_latency"`
}

// NewRankings sums the per-client and per-path counts of several nodes and returns the top limit entries of each
// ranking.
func NewRankings(rows []stats.TopRow, limit int) Rankings {
	rows = stats.MergeTopRows(rows)
	return Rankings{
		stats.RankTopRows(rows, false, false, limit),
		stats.RankTopRows(rows, false, true, limit),
		stats.RankTopRows(rows, true, false, limit),
		stats.RankTopRows(rows, true, true, limit),
		stats.RankSlowestPaths(rows, limit),
	}
}

// ClusterActivity holds each node's counters. Callers compute rates from two snapshots, node by node, so that a node that
// joins or fails does not distort the rates.
type ClusterActivity struct {
	admin.Coverage
	ByNode []NodeActivity `json:"by_node"` // in the same order as Coverage.Nodes
}

// NodeActivity holds the traffic counters of one node. Counters that are zero are omitted.
type NodeActivity struct {
	Traffic TrafficStatus  `json:"traffic"`
	Series  []stats.Sample `json:"series"`
	Peers   []PeerActivity `json:"peers"`
	Queued  map[string]int `json:"queued"` // number of queued requests, by upstream name
	Top     []stats.TopRow `json:"top"`
}

// PeerActivity holds the counters of one address of an upstream server.
type PeerActivity struct {
	Upstream string       `json:"upstream"`
	Server   string       `json:"server"` // ID of the server that the peer belongs to
	Peer     servers.Peer `json:"peer"`
}

// TraceList lists request traces of the whole cluster, newest first.
type TraceList struct {
	admin.Coverage
	Requests []TracedRequest `json:"requests"`
}

// TracedRequest is a request trace with the node that received the request.
type TracedRequest struct {
	Node string `json:"node"`
	lb.Traced
}
