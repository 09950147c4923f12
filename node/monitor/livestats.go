package monitor

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
)

// LiveStats summarizes a node's traffic since it started, excluding requests to weir's own admin endpoints.
type LiveStats struct {
	Node        string                   `json:"node"`
	Time        string                   `json:"time"`
	Requests    int64                    `json:"requests"`
	Connections ConnectionCounts         `json:"connections"`
	HTTP        map[string]uint64        `json:"http"` // responses to clients, by status class
	Upstreams   map[string]UpstreamStats `json:"upstreams"`
}

// ConnectionCounts counts client connections. Its JSON is that of the NGINX Plus API.
type ConnectionCounts struct {
	Accepted int64 `json:"accepted"`
	Dropped  int64 `json:"dropped"`
	Active   int64 `json:"active"`
	Idle     int64 `json:"idle"`
}

// UpstreamStats sums the counters of all servers of an upstream.
type UpstreamStats struct {
	Requests  uint64  `json:"requests"`
	Errors    uint64  `json:"errors" wire:"5xx"`
	Responses uint64  `json:"responses" wire:"replies"` // responses with a measured latency
	LatencyMS float64 `json:"response_ms" wire:"ms"`    // mean latency; in server-sent events it covers only the last second
}

func (svc *Service) localLiveStats(admin.None) LiveStats {
	totals := lb.StatsFilter{Kind: stats.Total}
	a := svc.balancer.ProcessStats()
	stats := LiveStats{
		Time:        admin.FormatTime(time.Now()),
		Requests:    a.Requests - a.AdminRequests,
		Connections: ConnectionCounts{Accepted: a.AcceptedConns, Active: a.OpenConns - a.IdleConns, Idle: a.IdleConns},
		HTTP:        map[string]uint64{},
		Upstreams:   map[string]UpstreamStats{},
	}
	for key, t := range svc.balancer.UpstreamTotals() {
		stats.Upstreams[string(key)] = upstreamStatsOf(t)
	}
	for _, total := range svc.balancer.Stats(totals) { // only the first element is used: the total of all HTTP traffic
		for class := 1; class < len(total.Classes); class++ {
			stats.HTTP[strconv.Itoa(class)+"xx"] = total.Classes[class]
		}
		break
	}
	return stats
}

func upstreamStatsOf(t upstream.PoolTotals) UpstreamStats {
	stats := UpstreamStats{Requests: t.Requests, Errors: t.ResponsesByClass[5], Responses: t.TimedResponses}
	if t.TimedResponses > 0 {
		stats.LatencyMS = t.TotalResponseTime.Seconds() * 1000 / float64(t.TimedResponses)
	}
	return stats
}

// deltaSince returns the traffic since the earlier snapshot, before. Idle upstreams are omitted, and the others have
// the interval's mean latency.
func (stats *LiveStats) deltaSince(before *LiveStats) *LiveStats {
	out := *stats
	out.Upstreams = map[string]UpstreamStats{}
	for name, u := range stats.Upstreams {
		old := before.Upstreams[name]
		if u.Requests == old.Requests && u.Responses == old.Responses {
			continue
		}
		if n := float64(u.Responses) - float64(old.Responses); n > 0 {
			u.LatencyMS = max(0, math.Round((u.LatencyMS*float64(u.Responses)-old.LatencyMS*float64(old.Responses))/n*100)/100)
		} else {
			u.LatencyMS = 0
		}
		out.Upstreams[name] = u
	}
	return &out
}

// NewUpdatePoller implements admin.UpdateSource.
func (svc *Service) NewUpdatePoller() func(context.Context) []admin.Update {
	var last map[string]*LiveStats // by node name
	return func(ctx context.Context) (updates []admin.Update) {
		before := last
		last = map[string]*LiveStats{}
		list, coverage := svc.statsQuery.All(ctx, svc.env.AliveNodes(), admin.None{})
		for i, node := range coverage.Nodes {
			list[i].Node = node
			last[node] = &list[i]
			if before[node] != nil {
				updates = append(updates, admin.Update{Name: "stats", Data: list[i].deltaSince(before[node])})
			}
		}
		return updates
	}
}
