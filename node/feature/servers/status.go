package servers

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/upstream"
)

// Upstreams returns the upstreams of the active configuration, sorted by name. If name is not empty, it returns only that
// upstream, if it exists.
func (svc *Service) Upstreams(name string) []Upstream {
	return svc.describeUpstreams(svc.balancer.Upstreams(config.UpstreamKey(name)))
}

// UsedUpstreams returns the upstreams that have had a request, sorted by name.
func (svc *Service) UsedUpstreams() []Upstream {
	return svc.describeUpstreams(svc.balancer.UsedUpstreams())
}

// Counts counts upstreams and the addresses of their servers, as one node sees them.
type Counts struct {
	Total     int `json:"total"`
	Servers   int `json:"servers"`
	ServersUp int `json:"servers_up"`
}

// Counts counts the upstreams of the active configuration.
func (svc *Service) Counts() (c Counts) {
	b := svc.balancer
	for _, u := range b.UpstreamConfigs() {
		c.Total++
		c.Servers += len(b.PeersOf(u.Key()))
	}
	c.ServersUp = c.Servers
	for _, key := range b.DegradedUpstreams() {
		for _, p := range b.UnavailablePeers(key) {
			c.ServersUp--
			if p.IsUnlisted() {
				c.Servers--
			}
		}
	}
	return c
}

func (svc *Service) describeUpstreams(list []lb.UpstreamStatus) []Upstream {
	s := svc.cluster.State()
	out := []Upstream{}
	for _, u := range list {
		edits, _ := s.Upstream(u.Config.Key())
		status := upstreamStatus(&u, &edits)
		svc.addHealthCheckDetails(&status)
		out = append(out, status)
	}
	return out
}

// addHealthCheckDetails adds the reason, start time and flap damping time to each unhealthy peer of u. Peers with the
// same address get the same details.
func (svc *Service) addHealthCheckDetails(u *Upstream) {
	checks := map[string]health.PeerStatus{}
	for _, c := range svc.balancer.HealthCheckStatus(config.UpstreamKey(u.Name)) {
		if c.Detail != "" || c.HoldDown > 0 {
			checks[c.Peer.Addr] = c
		}
	}
	for i := range u.Servers {
		for j := range u.Servers[i].Peers {
			if p := &u.Servers[i].Peers[j]; p.State == upstream.StateUnhealthy.String() {
				c := checks[p.Addr]
				p.Reason = c.Detail
				p.Since = c.Since
				p.HoldDownSeconds = int((c.HoldDown + time.Second - 1) / time.Second)
			}
		}
	}
}

// terminatingReason is the reason shown for a peer that is draining because service discovery reports it as
// terminating.
const terminatingReason = "the endpoint is terminating"

// drainedByCheckReason is the reason shown for a peer whose response to a health check satisfies drain=.
const drainedByCheckReason = "its health check response asks for no new clients"

// unlistedReason is the reason shown for a peer that only drain_removed keeps.
const unlistedReason = "removed by discovery"

// maxFailsReason is the reason shown for a peer in state unavail.
const maxFailsReason = "too many failed requests (max_fails)"

// upstreamStatus returns an upstream's status, combining the balancer's view of it with the runtime changes committed
// through Raft.
func upstreamStatus(u *lb.UpstreamStatus, edits *state.UpstreamEdits) Upstream {
	out := Upstream{Name: string(u.Config.Key()), Changeable: u.Config.Zone != "", Queued: u.QueuedRequests, Locality: u.Pool.Locality, Servers: []Server{}}
	adminStates := map[state.ServerID]*AdminStateInfo{}
	edits.AdminStates.Each(func(id state.ServerID, o state.AdminStateRecord) {
		adminStates[id] = &AdminStateInfo{State: string(o.State), Actor: o.Actor, Reason: o.Reason, Since: time.UnixMilli(o.Since)}
	})
	peers := map[upstream.ServerID][]Peer{}
	for _, p := range u.Pool.Peers {
		peer := Peer{
			Addr:     p.Addr,
			ID:       FormatServerID(p.ID),
			State:    p.State.String(),
			Active:   p.ActiveRequests,
			Requests: p.Requests,
			Fails:    p.Fails,
			Errors:   p.Outcomes.Errors,
		}
		addResponseStats(&peer, &p)
		peer.Locality = p.Locality
		if p.DrainedByCheck && p.State == upstream.StateDraining {
			peer.Reason = drainedByCheckReason
		}
		if p.Terminating && p.State == upstream.StateDraining {
			peer.Reason = terminatingReason
		}
		if p.State == upstream.StateUnavail {
			peer.Reason = maxFailsReason
			peer.Since = time.Now().Add(-p.DisabledFor)
		}
		if p.State == upstream.StateEjected {
			peer.Reason = p.Ejection.Reason
			peer.Since = p.Ejection.Since
		}
		if !p.DrainDeadline.IsZero() {
			peer.Reason = unlistedReason + "; kept until " + p.DrainDeadline.UTC().Format(time.RFC3339)
		}
		if p.ID != p.ServerLineID {
			peer.AdminState = adminStates[state.ServerID(p.AdminStateKey)]
		}
		peers[p.ServerLineID] = append(peers[p.ServerLineID], peer)
	}
	for i := range u.Servers {
		id := u.Servers[i].LineID(u.Config.Key())
		stateID := state.ServerID(id)
		line := u.Servers[i].ConfigLine()
		s := Server{
			Server: u.Servers[i].Name, ID: FormatServerID(id), Source: "file", Parameters: line.NonDefaultParams(), Discovery: line.Discovery.String(),
			AdminState: adminStates[stateID], Modified: edits.LastChangeIndex(stateID), Peers: append([]Peer{}, peers[id]...),
		}
		if _, added := edits.Added.Get(stateID); added {
			s.Source = "added"
		}
		out.Servers = append(out.Servers, s)
		delete(peers, id) // if server lines are duplicated, only the first one lists the peers
	}
	return out
}

// addResponseStats sets to.Responses and to.ResponseMS from peer p's latency histogram.
func addResponseStats(to *Peer, p *upstream.PeerStatus) {
	to.Responses = p.Outcomes.Latencies.Count()
	to.ResponseMS = p.Outcomes.TotalLatency().Milliseconds()
}

// countListedPeers counts the peers of an upstream, without those that only drain_removed keeps.
func (svc *Service) countListedPeers(key config.UpstreamKey) (n int) {
	for _, p := range svc.balancer.PeersOf(key) {
		if !p.IsUnlisted() {
			n++
		}
	}
	return n
}

// unavailablePeers returns the peers of an upstream that are not up, without their counters.
func (svc *Service) unavailablePeers(key config.UpstreamKey) (list []Peer) {
	unavailable := svc.balancer.UnavailablePeers(key)
	if len(unavailable) == 0 {
		return nil
	}
	edits, _ := svc.cluster.State().Upstream(key)
	checks := map[string]health.PeerStatus{}
	if slices.ContainsFunc(unavailable, func(p upstream.UnavailablePeer) bool { return p.State == upstream.StateUnhealthy }) {
		for _, c := range svc.balancer.HealthCheckStatus(key) {
			if c.Health == upstream.HealthUnhealthy {
				checks[c.Peer.Addr] = c
			}
		}
	}
	for _, p := range unavailable {
		peer := Peer{Addr: p.AddrText, ID: FormatServerID(p.ID), State: p.State.String()}
		adminState, hasAdminState := edits.AdminStates.Get(state.ServerID(p.AdminStateKey))
		if !hasAdminState {
			adminState, hasAdminState = edits.AdminStates.Get(state.ServerID(p.ServerLineID))
		}
		c := checks[p.AddrText]
		switch {
		case p.IsUnlisted():
			peer.Reason = unlistedReason
		case p.State == upstream.StateUnavail:
			peer.Reason = maxFailsReason
			peer.Since = time.Now().Add(-p.DisabledFor)
		case p.State == upstream.StateEjected:
			peer.Reason = p.Ejection().Reason
			peer.Since = p.Ejection().Since
		case p.State == upstream.StateUnhealthy:
			peer.Reason = c.Detail
			peer.Since = c.Since
		case p.State == upstream.StateDraining && p.IsTerminating():
			peer.Reason = terminatingReason
		case p.State == upstream.StateDraining && p.IsDrainedByCheck() && adminState.State != state.AdminStateDrain:
			peer.Reason = drainedByCheckReason
		case hasAdminState:
			peer.Reason = cmp.Or(adminState.Reason, "set by "+adminState.Actor)
			peer.Since = time.UnixMilli(adminState.Since)
		}
		list = append(list, peer)
	}
	return list
}

// CheckCountsByAddr returns the health check counters of peers, by address.
func CheckCountsByAddr(peers []health.PeerStatus) map[string]health.CheckCounts {
	checks := map[string]health.CheckCounts{}
	for _, p := range peers {
		checks[p.Peer.Addr] = p.Counts
	}
	return checks
}
