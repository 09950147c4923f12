package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
)

// Status implements control.Node.
func (o *adminService) Status() control.Status {
	g, s, raftStatus := o.cluster.resources, o.cluster.state(), o.raft().Status()
	out := control.Status{ID: g.identity.ID, Version: o.version, Data: g.dir, Applied: raftStatus.Applied, Stopped: raftStatus.Stopped, Closed: o.cluster.portsClosedReason(), Draining: o.balancer.Readiness() == lb.Draining}
	for _, name := range control.Rings() {
		if ring := s.Ring(ringKinds()[name]); len(ring) > 0 {
			out.Rings = append(out.Rings, ringStatus(name, ring))
		}
	}
	out.Checks, out.Traffic, out.Certificates = o.checkStatus(), o.traffic(), o.certificates()
	out.DNS = o.cluster.syncer.dnsProblems()
	if g.conf == nil {
		return out
	}
	out.Node = g.conf.Node
	out.Cluster = &control.ClusterStatus{
		Name: g.conf.Name, ID: raftStatus.Cluster.ID, Epoch: raftStatus.Cluster.Epoch, Part: string(raftStatus.Part), Awaits: raftStatus.Awaits,
		Quorum: raftStatus.HasQuorum() && raftStatus.Leader != "", Voters: len(raftStatus.Voters), NonVoters: len(raftStatus.NonVoters),
		Missing: o.nodeNames(raftStatus.Missing), Gossip: o.cluster.gossipStatus(), Sessions: o.sessionStatus(),
		Older: o.nodeNames(s.OutdatedNodes()),
	}
	for id, what := range o.cluster.syncer.configDiffs() {
		out.Cluster.Differing = append(out.Cluster.Differing, o.cluster.nodeName(id)+": "+what)
	}
	for id, why := range o.cluster.nodeProblems() {
		out.Cluster.Straying = append(out.Cluster.Straying, o.cluster.nodeName(id)+": "+why)
	}
	slices.Sort(out.Cluster.Differing)
	slices.Sort(out.Cluster.Straying)
	out.Cluster.Addresses = o.cluster.vipStatus()
	if raftStatus.Leader != "" {
		out.Cluster.Leader = &control.NodeName{ID: string(raftStatus.Leader), Name: o.cluster.nodeName(string(raftStatus.Leader))}
	}
	return out
}

// Applied implements control.Node.
func (o *adminService) Applied() uint64 { return o.raft().Status().Applied }

func ringStatus(name string, ring consensus.Ring) control.RingStatus {
	out := control.RingStatus{Ring: name}
	for _, k := range ring {
		out.Keys = append(out.Keys, control.KeyStatus{ID: k.ID, State: string(k.State), Since: time.UnixMilli(k.Since)})
	}
	return out
}

// Members implements control.Node.
func (o *adminService) Members() []control.Member {
	list, problems := o.members(), o.cluster.nodeProblems()
	for i := range list {
		list[i].Trouble = problems[list[i].ID]
	}
	return list
}

// members returns the nodes in the node table, plus those that only gossip knows so far.
func (o *adminService) members() []control.Member {
	raftStatus, self := o.raft().Status(), string(o.cluster.selfID())
	if conf := o.cluster.resources.conf; conf == nil || o.raft().Removed() {
		standalone := control.Member{NodeName: control.NodeName{ID: self}, Part: "none", Alive: true, Ready: true, Applied: raftStatus.Applied, Self: true}
		if conf != nil {
			standalone.Name, standalone.Addr = conf.Node, conf.Listen.String()
		}
		return []control.Member{standalone}
	}
	known := map[string]*control.Member{}
	at := func(id string) *control.Member {
		if known[id] == nil {
			known[id] = &control.Member{NodeName: control.NodeName{ID: id}, Part: raftRole(&raftStatus, consensus.NodeID(id)), Self: id == self}
		}
		return known[id]
	}
	o.cluster.state().Nodes(func(id consensus.NodeID, n consensus.Node) {
		if !n.Removed {
			m := at(string(id))
			m.Name, m.Boot = n.Name, n.Boot
		}
	})
	for _, g := range o.cluster.members() {
		m := at(g.ID)
		m.Name, m.Addr, m.Alive, m.Since, m.Applied = g.Name, g.Addr, g.Alive, g.Since, g.Applied
		m.Boot, m.Ready, m.Draining, m.Stopped = g.Boot, g.Ready, g.Draining, !g.Alive && g.Restarting
		if g.Alive {
			m.Addresses = heldVIPs(&g.Meta)
		}
	}
	if m := at(self); m.Self {
		m.Name, m.Addr, m.Alive, m.Applied = o.cluster.resources.conf.Node, o.cluster.resources.conf.Listen.String(), true, raftStatus.Applied
	}
	var list []control.Member
	for _, m := range known {
		list = append(list, *m)
	}
	slices.SortFunc(list, func(a, b control.Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return list
}

// raftRole returns a node's role in Raft.
func raftRole(s *consensus.Status, id consensus.NodeID) string {
	switch {
	case id == s.Leader:
		return "leader"
	case slices.Contains(s.Voters, id):
		return "voter"
	case slices.Contains(s.NonVoters, id):
		return "non-voter"
	}
	return "none"
}

// Upstreams implements control.Node.
func (o *adminService) Upstreams(name string) []control.Upstream {
	s := o.cluster.state()
	out := []control.Upstream{}
	for _, u := range o.balancer.Upstreams(config.UpstreamKey(name)) {
		edits, _ := s.Upstream(u.Config.Key())
		status := upstreamStatus(&u, &edits)
		o.addCheckDetails(&status)
		out = append(out, status)
	}
	return out
}

// addCheckDetails adds the reason, start time and flap damping time to each unhealthy peer. Two lines with the same
// address are one server and get the same details.
func (o *adminService) addCheckDetails(u *control.Upstream) {
	checks := map[string]health.PeerStatus{}
	for _, c := range o.balancer.HealthCheckStatus(config.UpstreamKey(u.Name)) {
		if c.Detail != "" || c.HoldDown > 0 {
			checks[c.Peer.Addr] = c
		}
	}
	for i := range u.Servers {
		for j := range u.Servers[i].Peers {
			if p := &u.Servers[i].Peers[j]; p.State == upstream.StateUnhealthy.String() {
				c := checks[p.Addr]
				p.Why, p.Since = c.Detail, c.Since
				p.HeldSeconds = int((c.HoldDown + time.Second - 1) / time.Second)
			}
		}
	}
}

// unavailReason is the reason shown for a peer in state unavail.
const unavailReason = "requests failed (max_fails)"

// upstreamStatus merges the balancer's view of an upstream with its committed edits.
func upstreamStatus(u *lb.UpstreamStatus, edits *consensus.Edits) control.Upstream {
	out := control.Upstream{Name: string(u.Config.Key()), Changeable: u.Config.Zone != "", Queued: u.Queued, Servers: []control.Server{}}
	added, adminStates := map[consensus.ServerID]bool{}, map[consensus.ServerID]*control.AdminState{}
	edits.Added.Each(func(id consensus.ServerID, _ consensus.Addition) { added[id] = true })
	edits.Orders.Each(func(id consensus.ServerID, o consensus.AdminStateRecord) {
		adminStates[id] = &control.AdminState{Kind: string(o.Kind), Who: o.Who, Why: o.Why, Since: time.UnixMilli(o.Since)}
	})
	peers := map[upstream.ServerID][]control.Peer{}
	for _, p := range u.Pool.Peers {
		peer := control.Peer{Addr: p.Addr, ID: control.HexID(p.ID), State: p.State.String(), Active: p.Active, Requests: p.Requests, Fails: p.Fails}
		addResponseStats(&peer, &p)
		if p.State == upstream.StateUnavail {
			peer.Why, peer.Since = unavailReason, time.Now().Add(-p.DisabledFor)
		}
		if p.ID != p.Line {
			peer.Order = adminStates[consensus.ServerID(p.AdminID)]
		}
		peers[p.Line] = append(peers[p.Line], peer)
	}
	for i := range u.Servers {
		id := u.Servers[i].LineID(u.Config.Key())
		at := consensus.ServerID(id)
		line := u.Servers[i].ConfigLine()
		s := control.Server{
			Server: u.Servers[i].Name, ID: control.HexID(id), Source: "file", Parameters: line.NonDefaultParams(),
			Order: adminStates[at], Modified: edits.ModifiedAt(at), Peers: append([]control.Peer{}, peers[id]...),
		}
		if added[at] {
			s.Source = "added"
		}
		out.Servers = append(out.Servers, s)
		delete(peers, id) // of duplicate lines, the first gets the peers
	}
	return out
}
