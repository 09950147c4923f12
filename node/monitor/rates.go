package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// Snapshot is the state and the counters of the cluster at one time. A client derives Rates from two of them.
type Snapshot struct {
	Time      time.Time
	Label     string // describes the queried node
	Problems  []admin.Problem
	Upstreams []servers.Upstream
	Activity  ClusterActivity
}

// Rates is the activity of the cluster between two samples, as `weir top` shows it.
type Rates struct {
	Node        string          `json:"node"`
	Time        time.Time       `json:"time"`
	Requests    float64         `json:"requests_per_second"`
	Connections float64         `json:"connections_per_second"` // new connections per second
	InFlight    int64           `json:"in_flight"`
	Open        int64           `json:"connections"`
	Idle        int64           `json:"idle_connections"`
	Problems    []admin.Problem `json:"problems"`
	Upstreams   []UpstreamRates `json:"upstreams"`

	Nodes   []NodeRates         `json:"nodes"`
	Missing []admin.MissingNode `json:"missing"`
	Routes  []RouteRates        `json:"routes"` // sorted by request rate, highest first
	Rankings
}

// NodeRates is one cluster node's request rate in `weir top`.
type NodeRates struct {
	Name     string  `json:"name"`
	Requests float64 `json:"requests_per_second"`
}

// RouteRates holds the request rates and client-side latency percentiles of an HTTP location or stream server.
type RouteRates struct {
	stats.Key
	Requests       float64 `json:"requests_per_second"`
	Errors         float64 `json:"errors_per_second"` // 5xx responses to clients
	FailedAttempts float64 `json:"failed_attempts_per_second"`
	Percentiles
}

// UpstreamRates holds the traffic rates of an upstream in `weir top`.
type UpstreamRates struct {
	Name        string      `json:"name"`
	Queued      int         `json:"queued"`
	Servers     []PeerRates `json:"servers"`
	Percentiles             // latency of the client requests that the upstream served
}

// PeerRates holds the traffic rates of one upstream peer in `weir top`.
type PeerRates struct {
	Addr      string  `json:"address"`
	State     string  `json:"state"`
	Requests  float64 `json:"requests_per_second"`
	Errors    float64 `json:"errors_per_second"` // 5xx responses, and attempts without a response
	LatencyMS float64 `json:"response_ms"`       // mean latency, or 0 without responses
	Active    int     `json:"in_flight"`

	LatencySamples float64 `json:"-"`
	totalLatencyMS float64
}

// peerKey identifies an upstream peer, so that its counters from all nodes can be summed.
type peerKey struct{ upstream, server, addr string }

// clusterCounterDelta is the increase in traffic counters between two `weir top` samples, summed over all nodes.
type clusterCounterDelta struct {
	countsByRoute        map[stats.Key]*stats.Counts
	countsByPeer         map[peerKey]PeerRates // here Requests and Errors are counts, not rates
	queuedByUpstream     map[string]int
	topClientAndPathRows []stats.TopRow
}

func (d *clusterCounterDelta) addNodeDelta(before, now *NodeActivity) {
	oldSeries := map[stats.Key]*stats.CompactCounts{}
	for i := range before.Series {
		oldSeries[before.Series[i].Key] = &before.Series[i].Counts
	}
	for _, s := range now.Series {
		counts := s.Counts.Expand()
		if old := oldSeries[s.Key]; old != nil {
			counts.Sub(old.Expand())
		}
		if sum := d.countsByRoute[s.Key]; sum != nil {
			counts.Add(sum)
		}
		d.countsByRoute[s.Key] = counts
	}
	oldPeers := map[peerKey]servers.Peer{}
	for _, p := range before.Peers {
		oldPeers[peerKey{p.Upstream, p.Server, p.Peer.Addr}] = p.Peer
	}
	for _, p := range now.Peers {
		key := peerKey{p.Upstream, p.Server, p.Peer.Addr}
		was := oldPeers[key]
		is := &p.Peer
		sum := d.countsByPeer[key]
		sum.Add(&PeerRates{
			Requests: counterDelta(was.Requests, is.Requests), Errors: counterDelta(was.Errors, is.Errors), Active: is.Active,
			LatencySamples: counterDelta(was.Responses, is.Responses), totalLatencyMS: counterDelta(was.ResponseMS, is.ResponseMS),
		})
		d.countsByPeer[key] = sum
	}
	for name, n := range now.Queued {
		d.queuedByUpstream[name] += n
	}
	d.topClientAndPathRows = append(d.topClientAndPathRows, now.Top...)
}

// RatesBetween computes the rates between two samples. The rates of a node that appears only in the later sample are
// unknown, so it is listed as missing.
func RatesBetween(before, now *Snapshot) Rates {
	seconds := max(now.Time.Sub(before.Time).Seconds(), 0.001)
	f := Rates{Node: now.Label, Time: now.Time, Problems: now.Problems, Missing: now.Activity.Missing, Routes: []RouteRates{}}
	d := clusterCounterDelta{countsByRoute: map[stats.Key]*stats.Counts{}, countsByPeer: map[peerKey]PeerRates{}, queuedByUpstream: map[string]int{}}
	for i, name := range now.Activity.Nodes {
		is := &now.Activity.ByNode[i]
		j := slices.Index(before.Activity.Nodes, name)
		if j < 0 {
			f.Missing = append(slices.Clip(f.Missing), admin.MissingNode{Node: name, Reason: admin.ReasonUnreachable})
			continue
		}
		was := &before.Activity.ByNode[j]
		d.addNodeDelta(was, is)
		a := &was.Traffic
		b := &is.Traffic
		requests := counterDelta(a.Requests, b.Requests) / seconds
		f.Nodes = append(f.Nodes, NodeRates{name, requests})
		f.Requests += requests
		f.Connections += counterDelta(a.Accepted, b.Accepted) / seconds
		f.InFlight = f.InFlight + b.InFlight
		f.Open = f.Open + b.Active
		f.Idle = f.Idle + b.Idle
	}
	for key, c := range d.countsByRoute {
		f.Routes = append(f.Routes, RouteRates{
			key, float64(c.Requests()) / seconds, float64(c.Errors()) / seconds, float64(c.FailedAttempts) / seconds, PercentilesOf(&c.Latency),
		})
	}
	slices.SortFunc(f.Routes, func(a, b RouteRates) int { return cmp.Or(cmp.Compare(b.Requests, a.Requests), a.Compare(b.Key)) })
	f.Upstreams = d.upstreamRates(now.Upstreams, seconds)
	f.Rankings = NewRankings(d.topClientAndPathRows, MaxTopListLen)
	return f
}

// upstreamRates returns the traffic rates of the upstreams in list. The peer states are copied from list.
func (d *clusterCounterDelta) upstreamRates(list []servers.Upstream, seconds float64) []UpstreamRates {
	rates := []UpstreamRates{}
	for i := range list {
		u := &list[i]
		g := UpstreamRates{Name: u.Name, Queued: d.queuedByUpstream[u.Name], Servers: []PeerRates{}}
		protocol, name := config.UpstreamKey(u.Name).Split()
		if c := d.countsByRoute[stats.Key{Kind: stats.Upstream, Protocol: protocol, Name: name}]; c != nil {
			g.Percentiles = PercentilesOf(&c.Latency)
		}
		for j := range u.Servers {
			for _, p := range u.Servers[j].Peers {
				r := d.countsByPeer[peerKey{u.Name, u.Servers[j].ID, p.Addr}]
				r.LatencyMS = r.MeanLatency()
				r.Addr = p.Addr
				r.State = p.State
				r.Requests = r.Requests / seconds
				r.Errors = r.Errors / seconds
				g.Servers = append(g.Servers, r)
			}
		}
		rates = append(rates, g)
	}
	return rates
}

// counterDelta returns the increase of a counter. A smaller value means that the counter was reset.
func counterDelta[N int64 | uint64](before, now N) float64 {
	if now < before {
		return float64(now)
	}
	return float64(now - before)
}

// MeanLatency returns the mean latency in milliseconds, or 0 without responses.
func (r *PeerRates) MeanLatency() float64 { return r.totalLatencyMS / max(r.LatencySamples, 1) }

// Add adds the rates of another peer.
func (r *PeerRates) Add(o *PeerRates) {
	r.Requests = r.Requests + o.Requests
	r.Errors = r.Errors + o.Errors
	r.Active = r.Active + o.Active
	r.LatencySamples = r.LatencySamples + o.LatencySamples
	r.totalLatencyMS = r.totalLatencyMS + o.totalLatencyMS
}
