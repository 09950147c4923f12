package main

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
)

// topStats is the activity of the cluster between two samples, as `weir top` shows it.
type topStats struct {
	Node        string          `json:"who"`
	Time        time.Time       `json:"time"`
	Requests    float64         `json:"requests_per_second"`
	Connections float64         `json:"connections_per_second"` // new connections per second
	InFlight    int64           `json:"requests_in_work"`
	Open        int64           `json:"connections"`
	Idle        int64           `json:"idle_connections"`
	Problems    []statusProblem `json:"troubles"`
	Upstreams   []upstreamRates `json:"upstreams"`

	Nodes   []nodeRates         `json:"nodes"`
	Missing []admin.MissingNode `json:"missing"`
	Routes  []routeRates        `json:"routes"` // sorted by request rate, highest first
	admin.Rankings
}

// nodeRates is one cluster node's request rate in `weir top`.
type nodeRates struct {
	Name     string  `json:"name"`
	Requests float64 `json:"requests_per_second"`
}

// routeRates holds the request rates and client-side latency percentiles of an HTTP location or stream server.
type routeRates struct {
	stats.Key
	Requests       float64 `json:"requests_per_second"`
	Errors         float64 `json:"errors_per_second"` // 5xx responses to clients
	FailedAttempts float64 `json:"failed_attempts_per_second"`
	admin.Percentiles
}

// upstreamRates holds the traffic rates of an upstream in `weir top`.
type upstreamRates struct {
	Name              string      `json:"name"`
	Queued            int         `json:"queued"`
	Servers           []peerRates `json:"servers"`
	admin.Percentiles             // latency of the client requests that the upstream served
}

// peerRates holds the traffic rates of one upstream peer in `weir top`.
type peerRates struct {
	Addr      string  `json:"addr"`
	State     string  `json:"state"`
	Requests  float64 `json:"requests_per_second"`
	Errors    float64 `json:"errors_per_second"` // 5xx responses, and attempts without a response
	LatencyMS float64 `json:"response_ms"`       // mean latency, or 0 without responses
	Active    int     `json:"requests_in_work"`

	latencySampleCount, totalLatencyMS float64
}

// peerKey identifies an upstream peer, so that its counters from all nodes can be summed.
type peerKey struct{ upstream, server, addr string }

// clusterCounterDelta is the increase in traffic counters between two `weir top` samples, summed over all nodes.
type clusterCounterDelta struct {
	countsByRoute        map[stats.Key]*stats.Counts
	countsByPeer         map[peerKey]peerRates // here Requests and Errors are counts, not rates
	queuedByUpstream     map[string]int
	topClientAndPathRows []stats.TopRow
}

func (d *clusterCounterDelta) addNodeDelta(before, now *admin.NodeActivity) {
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
	oldPeers := map[peerKey]admin.Peer{}
	for _, p := range before.Peers {
		oldPeers[peerKey{p.Upstream, p.Server, p.Peer.Addr}] = p.Peer
	}
	for _, p := range now.Peers {
		key := peerKey{p.Upstream, p.Server, p.Peer.Addr}
		was, is, sum := oldPeers[key], &p.Peer, d.countsByPeer[key]
		sum.add(&peerRates{
			Requests: counterDelta(was.Requests, is.Requests), Errors: counterDelta(was.Errors, is.Errors), Active: is.Active,
			latencySampleCount: counterDelta(was.Responses, is.Responses), totalLatencyMS: counterDelta(was.ResponseMS, is.ResponseMS),
		})
		d.countsByPeer[key] = sum
	}
	for name, n := range now.Queued {
		d.queuedByUpstream[name] += n
	}
	d.topClientAndPathRows = append(d.topClientAndPathRows, now.Top...)
}

// ratesBetweenSamples computes the rates between two samples. A node that appears only in the later sample adds nothing to the
// rates.
func ratesBetweenSamples(before, now *topSample) topStats {
	seconds := max(now.takenAt.Sub(before.takenAt).Seconds(), 0.001)
	f := topStats{Node: now.nodeLabel(), Time: now.takenAt, Problems: now.Problems, Missing: now.activity.Missing, Routes: []routeRates{}}
	d := clusterCounterDelta{countsByRoute: map[stats.Key]*stats.Counts{}, countsByPeer: map[peerKey]peerRates{}, queuedByUpstream: map[string]int{}}
	for i, name := range now.activity.Nodes {
		is := &now.activity.ByNode[i]
		was := is
		if j := slices.Index(before.activity.Nodes, name); j >= 0 {
			was = &before.activity.ByNode[j]
		}
		d.addNodeDelta(was, is)
		a, b := &was.Traffic, &is.Traffic
		f.Nodes = append(f.Nodes, nodeRates{name, counterDelta(a.Requests, b.Requests) / seconds})
		f.Requests += f.Nodes[i].Requests
		f.Connections += counterDelta(a.Accepted, b.Accepted) / seconds
		f.InFlight, f.Open, f.Idle = f.InFlight+b.InFlight, f.Open+b.Active, f.Idle+b.Idle
	}
	for key, c := range d.countsByRoute {
		f.Routes = append(f.Routes, routeRates{
			key, float64(c.Requests()) / seconds, float64(c.Errors()) / seconds, float64(c.FailedAttempts) / seconds, admin.PercentilesOf(&c.Latency),
		})
	}
	slices.SortFunc(f.Routes, func(a, b routeRates) int { return cmp.Or(cmp.Compare(b.Requests, a.Requests), a.Compare(b.Key)) })
	f.Upstreams, f.Rankings = d.upstreamRates(now.upstreams, seconds), admin.NewRankings(d.topClientAndPathRows, admin.MaxTopListLen)
	return f
}

// upstreamRates returns the traffic rates of the upstreams in list. The peer states are copied from list.
func (d *clusterCounterDelta) upstreamRates(list []admin.Upstream, seconds float64) []upstreamRates {
	rates := []upstreamRates{}
	for i := range list {
		u := &list[i]
		g := upstreamRates{Name: u.Name, Queued: d.queuedByUpstream[u.Name], Servers: []peerRates{}}
		protocol, name := config.UpstreamKey(u.Name).Split()
		if c := d.countsByRoute[stats.Key{Kind: stats.Upstream, Protocol: protocol, Name: name}]; c != nil {
			g.Percentiles = admin.PercentilesOf(&c.Latency)
		}
		for j := range u.Servers {
			for _, p := range u.Servers[j].Peers {
				r := d.countsByPeer[peerKey{u.Name, u.Servers[j].ID, p.Addr}]
				r.Addr, r.State, r.Requests, r.Errors, r.LatencyMS = p.Addr, p.State, r.Requests/seconds, r.Errors/seconds, r.meanLatency()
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

func (r *peerRates) meanLatency() float64 { return r.totalLatencyMS / max(r.latencySampleCount, 1) }

func (r *peerRates) add(o *peerRates) {
	r.Requests, r.Errors, r.Active = r.Requests+o.Requests, r.Errors+o.Errors, r.Active+o.Active
	r.latencySampleCount, r.totalLatencyMS = r.latencySampleCount+o.latencySampleCount, r.totalLatencyMS+o.totalLatencyMS
}
