package servers

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
)

// ServerPage is one page of the list of upstream servers. Its size is bounded, however many servers there are.
type ServerPage struct {
	Upstreams []UpstreamSummary    `json:"upstreams"`
	Matched   int                  `json:"matched"` // total number of matching servers, across all pages
	Servers   []ServerWithCounters `json:"servers"`
}

// UpstreamSummary counts all servers of an upstream by state, including those that the list's search filter excludes.
type UpstreamSummary struct {
	Name       string         `json:"name"`
	Protocol   string         `json:"protocol"`
	Changeable bool           `json:"changeable"`
	Queued     int            `json:"queued"` // queued requests, summed over all nodes
	States     map[string]int `json:"states"`
}

// ServerWithCounters is an upstream server with its traffic counters from each cluster node that responded.
type ServerWithCounters struct {
	Upstream string `json:"upstream"`
	Protocol string `json:"protocol"`
	*ServerStates
	Counters []ServerCounters `json:"counters"`
}

// ServerCounters holds one cluster node's cumulative traffic counters for an upstream server.
type ServerCounters struct {
	Node         string            `json:"node"`
	Time         string            `json:"time"`
	Active       int               `json:"active"`
	Requests     uint64            `json:"requests"`
	Errors       uint64            `json:"errors"`
	Responses    map[string]uint64 `json:"responses"` // response counts by status code
	Unavail      uint64            `json:"unavail"`
	Sent         uint64            `json:"sent"`
	Received     uint64            `json:"received"`
	Timed        uint64            `json:"timed"` // number of responses whose latency is summed in ResponseMS
	ResponseMS   float64           `json:"response_ms"`
	Checks       uint64            `json:"checks"`
	FailedChecks uint64            `json:"failed_checks"`
}

// handleSearch responds with a page of servers: first those that fail on any node, then the others that are not up.
func (svc *Service) handleSearch(r *admin.Request, _ admin.None) (ServerPage, error) {
	q, err := r.Params.Page()
	if err != nil {
		return ServerPage{}, err
	}
	params := r.Params
	views := svc.healthViews(r.Context())
	id := params["plus_id"]
	page := ServerPage{Upstreams: []UpstreamSummary{}, Servers: []ServerWithCounters{}}
	var key config.UpstreamKey // the one upstream to list; empty for all
	blocks := map[string]config.Context{"http": config.InHTTP, "stream": config.InStream}
	if block, ok := blocks[params["protocol"]]; ok && params["upstream"] != "" {
		key = config.UpstreamKeyOf(block, params["upstream"])
	}
	for _, u := range svc.env.Balancer.Upstreams(key) {
		protocol, name := u.Config.Key().Split()
		if cmp.Or(params["upstream"], name) != name || cmp.Or(params["protocol"], protocol) != protocol {
			continue
		}
		summary := UpstreamSummary{Name: name, Protocol: protocol, Changeable: u.Config.Zone != "", States: map[string]int{}}
		servers := svc.serverStates(&u, views)
		for i := range servers {
			s := &servers[i]
			summary.States[s.State]++
			selected := (id == "" || s.hasID(id)) && cmp.Or(params["id"], s.ID) == s.ID
			if selected && q.Matches(name, s.Server, s.Name, s.State) {
				page.Servers = append(page.Servers, ServerWithCounters{Upstream: name, Protocol: protocol, ServerStates: s, Counters: []ServerCounters{}})
			}
		}
		page.Upstreams = append(page.Upstreams, summary)
	}
	slices.SortStableFunc(page.Servers, func(a, b ServerWithCounters) int { return b.problemSeverity() - a.problemSeverity() })
	page.Matched = len(page.Servers)
	page.Servers = admin.Paginate(q, page.Servers)
	if len(page.Servers) > 0 {
		svc.fillCountersFromAllNodes(r.Context(), &page)
	}
	return page, nil
}

// hasID reports whether id identifies this address, or the server directive whose name resolved to it.
func (s *ServerStates) hasID(id string) bool {
	return strconv.FormatUint(s.PlusID, 10) == id || (s.PlusParent != nil && strconv.FormatUint(*s.PlusParent, 10) == id)
}

// problemSeverity returns 2 if the server fails on any node, 1 if it is not up for another reason, and otherwise 0.
func (s *ServerStates) problemSeverity() (n int) {
	for _, v := range s.Views {
		switch v.State {
		case upstream.StateUp.String():
		case upstream.StateUnavail.String(), upstream.StateEjected.String(), upstream.StateUnhealthy.String():
			return 2
		default:
			n = 1
		}
	}
	return n
}

// nodeServerCounters holds one node's queued requests per upstream, and its traffic counters for the upstream servers
// on one page of the list.
type nodeServerCounters struct {
	Queued  map[config.UpstreamKey]int `json:"queued"`
	Servers map[uint64]ServerCounters  `json:"servers"`
}

// localServerCounters returns this node's queued requests per upstream, and its traffic counters for the servers
// that wanted names as PROTOCOL/UPSTREAM=PLUS_ID.
func (svc *Service) localServerCounters(wanted url.Values) nodeServerCounters {
	out := nodeServerCounters{Queued: map[config.UpstreamKey]int{}, Servers: map[uint64]ServerCounters{}}
	for _, conf := range svc.env.Balancer.UpstreamConfigs() {
		protocol, name := conf.Key().Split()
		ids := wanted[protocol+"/"+name]
		if ids == nil && conf.Queue.Length == 0 {
			continue
		}
		checks := HealthCheckCounts(svc.env.Balancer, conf.Key())
		for _, u := range svc.env.Balancer.Upstreams(conf.Key()) {
			out.Queued[conf.Key()] = u.QueuedRequests
			for i := range u.Pool.Peers {
				if p := &u.Pool.Peers[i]; slices.Contains(ids, strconv.FormatUint(PlusID(p.ID), 10)) {
					out.Servers[PlusID(p.ID)] = serverCountersOf(&u, p, checks[p.Addr])
				}
			}
		}
	}
	return out
}

func serverCountersOf(u *lb.UpstreamStatus, p *upstream.PeerStatus, checks health.CheckCounts) ServerCounters {
	counters := ServerCounters{
		Time:         admin.FormatTime(time.Now()),
		Active:       p.ActiveRequests,
		Requests:     p.Requests,
		Errors:       u.PeerErrorCount(p),
		Responses:    map[string]uint64{},
		Unavail:      p.TimesDisabled,
		Sent:         p.BytesSent,
		Received:     p.BytesReceived,
		ResponseMS:   p.Latencies.Sum.Seconds() * 1000,
		Checks:       checks.Checks,
		FailedChecks: checks.Fails,
	}
	p.Latencies.EachBucket(func(_ time.Duration, upTo uint64) { counters.Timed = upTo })
	for status, n := range p.Responses {
		if status > 0 {
			counters.Responses[strconv.Itoa(status)] = n
		}
	}
	return counters
}

// fillCountersFromAllNodes queries all nodes for the counters of the servers on a page.
func (svc *Service) fillCountersFromAllNodes(ctx context.Context, page *ServerPage) {
	ids := url.Values{}
	for _, s := range page.Servers {
		ids.Add(s.Protocol+"/"+s.Upstream, strconv.FormatUint(s.PlusID, 10))
	}
	responses, coverage := svc.countersQuery.All(ctx, svc.env.AliveNodes(), ids)
	for n, response := range responses {
		for key, queued := range response.Queued {
			protocol, name := key.Split()
			i := slices.IndexFunc(page.Upstreams, func(u UpstreamSummary) bool { return u.Protocol == protocol && u.Name == name })
			if i >= 0 {
				page.Upstreams[i].Queued += queued
			}
		}
		for i, s := range page.Servers {
			if counters, ok := response.Servers[s.PlusID]; ok {
				counters.Node = coverage.Nodes[n]
				page.Servers[i].Counters = append(s.Counters, counters)
			}
		}
	}
}
