package servers

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/idle"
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
	// StickyMisses counts the sticky requests of all nodes that did not get their server, by cause.
	StickyMisses map[string]uint64 `json:"sticky_misses,omitempty"`
}

// ServerWithCounters is an upstream server with its traffic counters from each cluster node that responded.
type ServerWithCounters struct {
	Upstream string `json:"upstream"`
	Protocol string `json:"protocol"`
	*ServerStates
	Counters []ServerCounters `json:"counters"`
	Cluster  *idle.Stats      `json:"cluster,omitempty"` // the figures of all nodes, with their old processes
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
	views := svc.healthViews(r.Context())
	search := newServerSearch(r.Params, q, views)
	page := ServerPage{Upstreams: []UpstreamSummary{}}
	for _, u := range selectUpstreams(svc.balancer.UpstreamConfigs(), r.Params["protocol"], r.Params["upstream"]) {
		page.Upstreams = append(page.Upstreams, search.addUpstream(u, svc.balancer.PeersOf(u.Key())))
	}
	slices.SortStableFunc(search.matches, func(a, b serverMatch) int { return b.severity - a.severity })
	page.Matched = len(search.matches)
	page.Servers = svc.describeMatches(admin.Paginate(q, search.matches), views)
	request := usageRequestFor(&page)
	var usage *clusterUsage
	var queries task.Group
	queries.Go(func() {
		ctx, cancel := context.WithTimeout(r.Context(), svc.countersQuery.Timeout) // the dashboard must not wait longer for a node
		defer cancel()
		usage = svc.collectUsage(ctx, request)
	})
	if len(page.Servers) > 0 {
		svc.fillCountersFromAllNodes(r.Context(), &page)
	}
	queries.Wait()
	usage.addToPage(&page)
	return page, nil
}

func upstreamKeyOf(protocol, name string) config.UpstreamKey {
	if protocol == "stream" {
		return config.UpstreamKeyOf(config.InStream, name)
	}
	return config.UpstreamKeyOf(config.InHTTP, name)
}

func usageRequestFor(page *ServerPage) usageRequest {
	request := usageRequest{Addresses: map[config.UpstreamKey][]string{}}
	for _, s := range page.Servers {
		key := upstreamKeyOf(s.Protocol, s.Upstream)
		request.Addresses[key] = append(request.Addresses[key], s.Server)
	}
	return request
}

func (c *clusterUsage) addToPage(page *ServerPage) {
	for i, u := range page.Upstreams {
		page.Upstreams[i].StickyMisses = c.stickyMisses(upstreamKeyOf(u.Protocol, u.Name))
	}
	for i, s := range page.Servers {
		page.Servers[i].Cluster = new(c.stats(upstreamKeyOf(s.Protocol, s.Upstream), s.Server))
	}
}

// selectUpstreams returns the upstreams with a protocol and a name, sorted by key. Empty values match everything.
func selectUpstreams(all []*config.Upstream, protocol, name string) (list []*config.Upstream) {
	for _, u := range all {
		if ownProtocol, ownName := u.Key().Split(); cmp.Or(protocol, ownProtocol) == ownProtocol && cmp.Or(name, ownName) == ownName {
			list = append(list, u)
		}
	}
	slices.SortFunc(list, func(a, b *config.Upstream) int { return cmp.Compare(a.Key(), b.Key()) })
	return list
}

// serverSearch finds the servers that match a request. It leaves out their details, which only those on the page need.
type serverSearch struct {
	params  admin.Params
	page    admin.Page
	views   []PeerHealthView
	notUp   map[string]bool // the IDs of the peers that some node does not consider up
	matches []serverMatch
}

func newServerSearch(params admin.Params, page admin.Page, views []PeerHealthView) *serverSearch {
	s := &serverSearch{params: params, page: page, views: views, notUp: map[string]bool{}}
	for _, v := range views {
		for id := range v.Down {
			s.notUp[id] = true
		}
	}
	return s
}

// serverMatch identifies a peer that a search has found.
type serverMatch struct {
	upstream config.UpstreamKey
	peer     *upstream.Peer
	severity int // see problemSeverity
}

// addUpstream searches the peers of an upstream and returns its summary.
func (s *serverSearch) addUpstream(u *config.Upstream, peers []*upstream.Peer) UpstreamSummary {
	protocol, name := u.Key().Split()
	summary := UpstreamSummary{Name: name, Protocol: protocol, Changeable: u.Zone != "", States: map[string]int{}}
	s.matches = slices.Grow(s.matches, len(peers))
	for _, p := range peers {
		id := FormatServerID(p.ID)
		match := serverMatch{upstream: u.Key(), peer: p}
		state := upstream.StateUp.String()
		if s.notUp[id] {
			states := peerStatesOnNodes(id, s.views)
			state = majorityPeerState(states).State
			match.severity = problemSeverity(states)
		}
		summary.States[state]++
		isSelected := cmp.Or(s.params["id"], id) == id && matchesPlusID(p, s.params["plus_id"])
		if isSelected && s.page.Matches(name, p.AddrText, p.ServerName, state) {
			s.matches = append(s.matches, match)
		}
	}
	return summary
}

// matchesPlusID reports whether id is empty, or identifies the peer or the server directive whose name resolved to it.
func matchesPlusID(p *upstream.Peer, id string) bool {
	return id == "" || strconv.FormatUint(PlusID(p.ID), 10) == id || strconv.FormatUint(PlusID(p.ServerLineID), 10) == id
}

// describeMatches returns the servers of a page, without their counters. It skips those that have just been removed.
func (svc *Service) describeMatches(matches []serverMatch, views []PeerHealthView) []ServerWithCounters {
	onPage := map[config.UpstreamKey][]*upstream.Peer{}
	for _, m := range matches {
		onPage[m.upstream] = append(onPage[m.upstream], m.peer)
	}
	described := map[*upstream.Peer]*ServerStates{}
	for key, peers := range onPage {
		maps.Copy(described, svc.describePeers(key, peers, views))
	}
	list := []ServerWithCounters{}
	for _, m := range matches {
		if states := described[m.peer]; states != nil {
			protocol, name := m.upstream.Split()
			list = append(list, ServerWithCounters{Upstream: name, Protocol: protocol, ServerStates: states, Counters: []ServerCounters{}})
		}
	}
	return list
}

// describePeers returns the states of those of the peers that are still in the upstream.
func (svc *Service) describePeers(key config.UpstreamKey, peers []*upstream.Peer, views []PeerHealthView) map[*upstream.Peer]*ServerStates {
	isWanted := map[upstream.ServerID]bool{}
	for _, p := range peers {
		isWanted[p.ID] = true
	}
	var selected []*upstream.Peer
	u, found := svc.balancer.PartialUpstream(key, func(p *upstream.Peer) bool {
		if isWanted[p.ID] {
			selected = append(selected, p)
		}
		return isWanted[p.ID]
	})
	if !found {
		return nil
	}
	states := svc.serverStates(&u, views)
	described := map[*upstream.Peer]*ServerStates{}
	for _, p := range peers {
		// Server lines with one address share an ID, so the ID is used only if the pool has just been replaced.
		i := slices.Index(selected, p)
		if i < 0 {
			i = slices.IndexFunc(selected, func(other *upstream.Peer) bool { return other.ID == p.ID })
		}
		if i >= 0 {
			described[p] = &states[i]
		}
	}
	return described
}

func setOf(list []string) map[string]bool {
	set := make(map[string]bool, len(list))
	for _, element := range list {
		set[element] = true
	}
	return set
}

// problemSeverity returns 2 if the server fails on any node, 1 if it is not up for another reason, and otherwise 0.
func problemSeverity(states []PeerStateOnNode) (n int) {
	for _, v := range states {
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
	for _, conf := range svc.balancer.UpstreamConfigs() {
		protocol, name := conf.Key().Split()
		ids := wanted[protocol+"/"+name]
		if ids == nil && conf.Queue.Length == 0 {
			continue
		}
		isWanted := setOf(ids)
		u, found := svc.balancer.PartialUpstream(conf.Key(), func(p *upstream.Peer) bool {
			return isWanted[strconv.FormatUint(PlusID(p.ID), 10)]
		})
		if !found {
			continue
		}
		checks := CheckCountsByAddr(svc.balancer.HealthCheckStatus(conf.Key()))
		out.Queued[conf.Key()] = u.QueuedRequests
		for i := range u.Pool.Peers {
			p := &u.Pool.Peers[i]
			out.Servers[PlusID(p.ID)] = serverCountersOf(p, checks[p.Addr])
		}
	}
	return out
}

func serverCountersOf(p *upstream.PeerStatus, checks health.CheckCounts) ServerCounters {
	counters := ServerCounters{
		Time:         admin.FormatTime(time.Now()),
		Active:       p.ActiveRequests,
		Requests:     p.Requests,
		Errors:       p.Outcomes.Errors,
		Responses:    map[string]uint64{},
		Unavail:      p.TimesDisabled,
		Sent:         p.BytesSent,
		Received:     p.BytesReceived,
		Timed:        p.Outcomes.Latencies.Count(),
		ResponseMS:   p.Outcomes.TotalLatency().Seconds() * 1000,
		Checks:       checks.Checks,
		FailedChecks: checks.Fails,
	}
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
