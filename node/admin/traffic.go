package admin

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/stats"
)

// MaxTopListLen is the maximum number of entries in a list of top clients or paths.
const MaxTopListLen = 100

// RouteQuery selects the series of Service.Routes. Empty fields match everything.
type RouteQuery struct {
	Kind stats.SeriesKind
	Node string // node name or ID
	Idle bool   // include what has had no traffic
}

// selectNodes returns the node with the given name or ID, or all nodes if node is empty.
func (svc *Service) selectNodes(node string) ([]Node, error) {
	if node == "" {
		return svc.members(), nil
	}
	n, err := svc.findMember(node)
	return []Node{n}, err
}

// sampleRequest is the request of rpcRouteStats and rpcNodeActivity. Older versions send and read only Kind.
type sampleRequest struct {
	Kind stats.SeriesKind `json:"kind,omitempty"`
	// Histograms asks for the latency histograms. To stay within the size limit of an RPC, the response then has at
	// most samplesPerPage series, the first ones whose keys follow After.
	Histograms bool       `json:"histograms,omitempty"`
	After      *stats.Key `json:"after,omitempty"`
	Upstreams  bool       `json:"upstreams,omitempty"` // name the upstreams of each route
	Idle       bool       `json:"idle,omitempty"`      // include the series without traffic
}

const samplesPerPage = 1000

// skips reports whether a series belongs to an earlier page.
func (r sampleRequest) skips(key stats.Key) bool { return r.After != nil && key.Compare(*r.After) <= 0 }

// localSeries returns this node's series, sorted by key.
func (svc *Service) localSeries(r sampleRequest) []stats.Sample {
	return r.page(svc.balancer.Stats(), svc.balancer.RouteUpstreams)
}

// page returns the series of source that r selects.
func (r sampleRequest) page(source iter.Seq2[stats.Key, stats.Counts], upstreamsOf func(stats.Key) ([]string, bool)) (list []stats.Sample) {
	for key, counts := range source {
		if key.Kind != cmp.Or(r.Kind, key.Kind) || r.skips(key) {
			continue
		}
		upstreams, isRoute := upstreamsOf(key)
		listedIfIdle := r.Idle && (isRoute || key.Kind == stats.Upstream)
		if counts.IsZero() && !listedIfIdle {
			continue
		}
		s := stats.Sample{Key: key, Counts: counts.Compact()}
		if r.Upstreams {
			s.Upstreams = upstreams
		}
		if !r.Histograms {
			s.Counts.Latency.Histogram = nil
		}
		list = append(list, s)
		if r.Histograms && len(list) == samplesPerPage {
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
		page = slices.DeleteFunc(next, func(s stats.Sample) bool { return r.skips(s.Key) }) // an older version repeats them
		list = append(list, page...)
	}
	return list, nil
}

// newSampleQueryFunc returns a function that fetches one page of a node's series.
func (svc *Service) newSampleQueryFunc(ctx context.Context, n Node) func(sampleRequest) ([]stats.Sample, error) {
	return func(r sampleRequest) ([]stats.Sample, error) {
		return newNodeQueryFunc(svc, rpcRouteStats, r, func() []stats.Sample { return svc.localSeries(r) })(ctx, n)
	}
}

// Routes returns the statistics of virtual servers, locations and upstreams, summed over the nodes that respond.
func (svc *Service) Routes(ctx context.Context, q RouteQuery) (RouteStatsList, error) {
	if q.Kind != "" && !slices.Contains(stats.Kinds[:], q.Kind) {
		return RouteStatsList{}, Errorf(BadParameter, "invalid kind %q: want total, server, location or upstream", q.Kind)
	}
	nodes, err := svc.selectNodes(q.Node)
	if err != nil {
		return RouteStatsList{}, err
	}
	lists, coverage := queryAllWithTimeout(ctx, nodes, func(ctx context.Context, n Node) ([]stats.Sample, error) {
		query := svc.newSampleQueryFunc(ctx, n)
		request := sampleRequest{Kind: q.Kind, Histograms: true, Upstreams: true, Idle: q.Idle}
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
			r.Routes = append(r.Routes, route)
			sum = stats.Counts{}
			upstreams = nil
		}
	}
	return r, nil
}

// localTopRows returns this node's top clients and paths. It returns more than MaxTopListLen of each, since one may
// rank higher in the cluster than on any single node.
func (svc *Service) localTopRows(struct{}) (rows []stats.TopRow) {
	r, seen := NewRankings(svc.balancer.TopClientsAndPaths(), 2*MaxTopListLen), map[stats.TopKey]bool{}
	for _, row := range slices.Concat(r.Clients, r.ClientsByErrors, r.Paths, r.PathsByErrors) {
		if !seen[row.TopKey] {
			seen[row.TopKey], rows = true, append(rows, row)
		}
	}
	return rows
}

// Top returns rankings of up to limit clients and paths.
func (svc *Service) Top(ctx context.Context, limit int) TopRankings {
	rows, coverage := queryCluster(ctx, svc, rpcTopRankings, nil, func() []stats.TopRow { return svc.localTopRows(struct{}{}) })
	return TopRankings{coverage, stats.TopKWindow.Milliseconds(), NewRankings(slices.Concat(rows...), limit)}
}

// NewNodeActivity builds a NodeActivity from a node's traffic status and upstreams.
func NewNodeActivity(traffic TrafficStatus, upstreams []Upstream) NodeActivity {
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
	a := NewNodeActivity(svc.trafficStatus(), svc.Upstreams(""))
	a.Series, a.Top = svc.localSeries(r), svc.localTopRows(struct{}{})
	return a
}

// Activity returns the counters of every node that responds.
func (svc *Service) Activity(ctx context.Context) ClusterActivity {
	request := sampleRequest{Histograms: true}
	query := newNodeQueryFunc(svc, rpcNodeActivity, request, func() NodeActivity { return svc.localActivity(request) })
	nodes, coverage := queryAllWithTimeout(ctx, svc.members(), func(ctx context.Context, n Node) (NodeActivity, error) {
		a, err := query(ctx, n)
		if err == nil {
			a.Series, err = request.appendRemainingPages(a.Series, svc.newSampleQueryFunc(ctx, n))
		}
		return a, err
	})
	return ClusterActivity{coverage, nodes}
}
