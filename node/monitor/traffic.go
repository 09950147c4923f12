package monitor

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/transport"
)

// MaxTopListLen is the maximum number of entries in a list of top clients or paths.
const MaxTopListLen = 100

// RouteQuery selects the series of RouteStatsEndpoint. Empty fields match everything.
type RouteQuery struct {
	Kind stats.SeriesKind
	Node string // node name or ID
	Idle bool   // include what has had no traffic
}

// sampleRequest is the request of the queries for samples and activity. To stay within the size limit of an RPC, the response has at
// most samplesPerPage series, the first ones whose keys follow After.
type sampleRequest struct {
	Kind stats.SeriesKind `json:"kind,omitempty"`
	// COMPAT(0.3.0): It omits the latency histograms, and sends all series at once, unless this is set.
	Histograms bool       `json:"histograms,omitempty"`
	After      *stats.Key `json:"after,omitempty"`
	Upstreams  bool       `json:"upstreams,omitempty"` // name the upstreams and the origin of each route
	Idle       bool       `json:"idle,omitempty"`      // include the series without traffic
}

const samplesPerPage = 1000

// skips reports whether a series belongs to an earlier page.
func (r sampleRequest) skips(key stats.Key) bool { return r.After != nil && key.Compare(*r.After) <= 0 }

// localSeries returns this node's series, sorted by key.
func (svc *Service) localSeries(r sampleRequest) []stats.Sample {
	filter := lb.StatsFilter{Kind: r.Kind, ActiveOnly: !r.Idle, After: r.After}
	return r.page(svc.balancer.Stats(filter), svc.balancer.Route)
}

// page returns the series of source that r selects.
func (r sampleRequest) page(source iter.Seq2[stats.Key, stats.Counts], routeOf func(stats.Key) (lb.Route, bool)) (list []stats.Sample) {
	for key, counts := range source {
		if key.Kind != cmp.Or(r.Kind, key.Kind) || r.skips(key) {
			continue
		}
		route, isRoute := routeOf(key)
		listedIfIdle := r.Idle && (isRoute || key.Kind == stats.Upstream)
		if counts.IsZero() && !listedIfIdle {
			continue
		}
		s := stats.Sample{Key: key, Counts: counts.Compact()}
		if r.Upstreams {
			s.Upstreams = route.Upstreams
			s.Origin = route.Origin
		}
		list = append(list, s)
		if len(list) == samplesPerPage {
			break
		}
	}
	return list
}

// appendRemainingPages returns list, the first page of the response to r, with the pages that follow it.
func (r sampleRequest) appendRemainingPages(list []stats.Sample, query func(sampleRequest) ([]stats.Sample, error)) ([]stats.Sample, error) {
	for page := list; len(page) == samplesPerPage; {
		r.After = &page[len(page)-1].Key
		next, err := query(r)
		if err != nil {
			return nil, err
		}
		page = next
		list = append(list, page...)
	}
	return list, nil
}

// newSampleQueryFunc returns a function that fetches one page of a node's series.
func (svc *Service) newSampleQueryFunc(ctx context.Context, n admin.Node) func(sampleRequest) ([]stats.Sample, error) {
	return func(r sampleRequest) ([]stats.Sample, error) {
		return svc.samplesQuery.Node(ctx, n, r)
	}
}

// nodesThatListIdleRoutes selects the nodes to ask for their routes without traffic. If those do not fit on one page, this node
// answers for all that have its configuration.
func (svc *Service) nodesThatListIdleRoutes(nodes []admin.Node) func(admin.Node) bool {
	isLarge := svc.balancer.NumSeries(stats.Location) > samplesPerPage
	if !isLarge || !slices.ContainsFunc(nodes, func(n admin.Node) bool { return n.Self }) {
		return func(admin.Node) bool { return true }
	}
	diffs := svc.syncer.ConfigDiffs()
	return func(n admin.Node) bool { return n.Self || diffs[n.ID] != "" }
}

// routeStats returns the statistics of virtual servers, locations and upstreams, summed over the nodes that respond.
func (svc *Service) routeStats(ctx context.Context, q RouteQuery) (RouteStatsList, error) {
	if q.Kind != "" && !slices.Contains(stats.Kinds[:], q.Kind) {
		return RouteStatsList{}, admin.Errorf(admin.BadParameter, "invalid kind %q: want total, server, location or upstream", q.Kind)
	}
	nodes, err := svc.env.SelectServingNodes(q.Node)
	if err != nil {
		return RouteStatsList{}, err
	}
	listsIdleRoutes := svc.nodesThatListIdleRoutes(nodes)
	lists, coverage := admin.Collect(ctx, nodes, transport.RPCTimeout, func(ctx context.Context, n admin.Node) ([]stats.Sample, error) {
		query := svc.newSampleQueryFunc(ctx, n)
		request := sampleRequest{Kind: q.Kind, Histograms: true, Upstreams: true, Idle: q.Idle && listsIdleRoutes(n)}
		list, err := query(request)
		if err != nil {
			return nil, err
		}
		return request.appendRemainingPages(list, query)
	})
	r := RouteStatsList{Time: time.Now().UTC().Truncate(time.Millisecond), Coverage: coverage, Routes: []RouteStats{}}
	for _, bound := range stats.CoarseBounds {
		r.BoundsMS = append(r.BoundsMS, stats.Milliseconds(bound))
	}
	samples := slices.Concat(lists...)
	slices.SortFunc(samples, func(a, b stats.Sample) int { return a.Key.Compare(b.Key) })
	var sum stats.Counts
	var upstreams []string
	for i, s := range samples {
		sum.Add(s.Counts.Expand())
		upstreams = append(upstreams, s.Upstreams...)
		if i == len(samples)-1 || samples[i+1].Key != s.Key {
			route := newRouteStats(s.Key, &sum)
			slices.Sort(upstreams)
			route.Upstreams = slices.Compact(upstreams)
			route.Origin = s.Origin
			r.Routes = append(r.Routes, route)
			sum = stats.Counts{}
			upstreams = nil
		}
	}
	return r, nil
}

// localTopRows returns this node's top clients and paths. It returns more than MaxTopListLen of each, since one may
// rank higher in the cluster than on any single node.
func (svc *Service) localTopRows(admin.None) (rows []stats.TopRow) {
	r := NewRankings(svc.balancer.TopClientsAndPaths(), 2*MaxTopListLen)
	seen := map[stats.TopKey]bool{}
	for _, row := range slices.Concat(r.Clients, r.ClientsByErrors, r.Paths, r.PathsByErrors, r.PathsByLatency) {
		if !seen[row.TopKey] {
			seen[row.TopKey] = true
			rows = append(rows, row)
		}
	}
	return rows
}

// NewNodeActivity builds a NodeActivity from a node's traffic status and upstreams.
func NewNodeActivity(traffic TrafficStatus, upstreams []servers.Upstream) NodeActivity {
	a := NodeActivity{Traffic: traffic, Queued: map[string]int{}}
	for i := range upstreams {
		u := &upstreams[i]
		if u.Queued > 0 {
			a.Queued[u.Name] = u.Queued
		}
		for j := range u.Servers {
			for _, p := range u.Servers[j].Peers {
				if p.Requests > 0 {
					a.Peers = append(a.Peers, PeerActivity{u.Name, u.Servers[j].ID, p})
				}
			}
		}
	}
	return a
}

func (svc *Service) localActivity(r sampleRequest) NodeActivity {
	a := NewNodeActivity(svc.trafficStatus(), svc.opts.Servers.UsedUpstreams())
	a.Series = svc.localSeries(r)
	a.Top = svc.localTopRows(admin.None{})
	return a
}

// activity returns the counters of every node that responds.
func (svc *Service) activity(ctx context.Context) ClusterActivity {
	request := sampleRequest{Histograms: true}
	nodes, coverage := admin.Collect(ctx, svc.env.ServingNodes(), transport.RPCTimeout, func(ctx context.Context, n admin.Node) (NodeActivity, error) {
		a, err := svc.activityQuery.Node(ctx, n, request)
		if err == nil {
			a.Series, err = request.appendRemainingPages(a.Series, svc.newSampleQueryFunc(ctx, n))
		}
		// Encode empty lists as such, not as null.
		a.Series = append([]stats.Sample{}, a.Series...)
		a.Peers = append([]PeerActivity{}, a.Peers...)
		a.Top = append([]stats.TopRow{}, a.Top...)
		return a, err
	})
	return ClusterActivity{coverage, nodes}
}
