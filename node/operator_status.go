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
func (o *operator) Status() control.Status {
	g, s, agreed := o.cluster.resources, o.cluster.state(), o.agreement().Status()
	out := control.Status{ID: g.identity.ID, Version: o.version, Data: g.dir, Applied: agreed.Applied, Stopped: agreed.Stopped, Closed: o.cluster.keptClosed(), Draining: o.balancer.Readiness() == lb.Draining}
	for _, name := range control.Rings() {
		if ring := s.Ring(ringKinds()[name]); len(ring) > 0 {
			out.Rings = append(out.Rings, ringStatus(name, ring))
		}
	}
	out.Checks, out.Traffic, out.Certificates = o.checks(), o.traffic(), o.certificates()
	out.DNS = o.cluster.feed.dnsProblems()
	if g.conf == nil {
		return out
	}
	out.Node = g.conf.Node
	out.Cluster = &control.ClusterStatus{
		Name: g.conf.Name, ID: agreed.Cluster.ID, Epoch: agreed.Cluster.Epoch, Part: string(agreed.Part), Awaits: agreed.Awaits,
		Quorum: agreed.Quorum() && agreed.Leader != "", Voters: len(agreed.Voters), NonVoters: len(agreed.NonVoters),
		Missing: o.nodeNames(agreed.Missing), Gossip: o.cluster.gossipStatus(), Sessions: o.sessions(),
		Older: o.nodeNames(s.Older()),
	}
	for id, what := range o.cluster.feed.drifts() {
		out.Cluster.Differing = append(out.Cluster.Differing, o.cluster.nameOf(id)+": "+what)
	}
	for id, why := range o.cluster.troubles() {
		out.Cluster.Straying = append(out.Cluster.Straying, o.cluster.nameOf(id)+": "+why)
	}
	slices.Sort(out.Cluster.Differing)
	slices.Sort(out.Cluster.Straying)
	out.Cluster.Addresses = o.cluster.addressStatus()
	if agreed.Leader != "" {
		out.Cluster.Leader = &control.NodeName{ID: string(agreed.Leader), Name: o.cluster.nameOf(string(agreed.Leader))}
	}
	return out
}

// Applied implements control.Node.
func (o *operator) Applied() uint64 { return o.agreement().Status().Applied }

func ringStatus(name string, ring consensus.Ring) control.RingStatus {
	out := control.RingStatus{Ring: name}
	for _, k := range ring {
		out.Keys = append(out.Keys, control.KeyStatus{ID: k.ID, State: string(k.State), Since: time.UnixMilli(k.Since)})
	}
	return out
}

// Members implements control.Node.
func (o *operator) Members() []control.Member {
	list, troubles := o.members(), o.cluster.troubles()
	for i := range list {
		list[i].Trouble = troubles[list[i].ID]
	}
	return list
}

// members gives the nodes of the table, and those that are heard of but not in it
// yet.
func (o *operator) members() []control.Member {
	agreed, self := o.agreement().Status(), string(o.cluster.self())
	if conf := o.cluster.resources.conf; conf == nil || o.agreement().Removed() {
		alone := control.Member{NodeName: control.NodeName{ID: self}, Part: "none", Alive: true, Ready: true, Applied: agreed.Applied, Self: true}
		if conf != nil {
			alone.Name, alone.Addr = conf.Node, conf.Listen.String()
		}
		return []control.Member{alone}
	}
	known := map[string]*control.Member{}
	at := func(id string) *control.Member {
		if known[id] == nil {
			known[id] = &control.Member{NodeName: control.NodeName{ID: id}, Part: partOf(&agreed, consensus.NodeID(id)), Self: id == self}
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
			m.Addresses = heldAddresses(&g.Meta)
		}
	}
	if m := at(self); m.Self {
		m.Name, m.Addr, m.Alive, m.Applied = o.cluster.resources.conf.Node, o.cluster.resources.conf.Listen.String(), true, agreed.Applied
	}
	var list []control.Member
	for _, m := range known {
		list = append(list, *m)
	}
	slices.SortFunc(list, func(a, b control.Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return list
}

// partOf tells what a node does in reaching agreement.
func partOf(s *consensus.Status, id consensus.NodeID) string {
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
func (o *operator) Upstreams(name string) []control.Upstream {
	s := o.cluster.state()
	out := []control.Upstream{}
	for _, u := range o.balancer.Upstreams(config.UpstreamKey(name)) {
		edits, _ := s.Upstream(u.Config.Key())
		told := upstreamStatus(&u, &edits)
		o.tellChecks(&told)
		out = append(out, told)
	}
	return out
}

// tellChecks adds why and since when peers of an upstream are unhealthy, and for how
// long they are held that are. Two lines with one address are told alike: they
// stand for one server.
func (o *operator) tellChecks(u *control.Upstream) {
	checks := map[string]health.PeerStatus{}
	for _, c := range o.balancer.Checked(config.UpstreamKey(u.Name)) {
		if c.Why != "" || c.Held > 0 {
			checks[c.Peer.Addr] = c
		}
	}
	for i := range u.Servers {
		for j := range u.Servers[i].Peers {
			if p := &u.Servers[i].Peers[j]; p.State == upstream.StateUnhealthy.String() {
				c := checks[p.Addr]
				p.Why, p.Since = c.Why, c.Since
				p.HeldSeconds = int((c.Held + time.Second - 1) / time.Second)
			}
		}
	}
}

// shutReason is why a peer is unavail.
const shutReason = "requests failed (max_fails)"

// upstreamStatus joins what the balancer knows of an upstream with what was
// agreed on.
func upstreamStatus(u *lb.UpstreamStatus, edits *consensus.Edits) control.Upstream {
	out := control.Upstream{Name: string(u.Config.Key()), Changeable: u.Config.Zone != "", Queued: u.Queued, Servers: []control.Server{}}
	added, orders := map[consensus.ServerID]bool{}, map[consensus.ServerID]*control.Order{}
	edits.Added.Each(func(id consensus.ServerID, _ consensus.Addition) { added[id] = true })
	edits.Orders.Each(func(id consensus.ServerID, o consensus.Order) {
		orders[id] = &control.Order{Kind: string(o.Kind), Who: o.Who, Why: o.Why, Since: time.UnixMilli(o.Since)}
	})
	peers := map[upstream.ServerID][]control.Peer{}
	for _, p := range u.Pool.Peers {
		peer := control.Peer{Addr: p.Addr, ID: control.HexID(p.ID), State: p.State.String(), Active: p.Active, Requests: p.Requests, Fails: p.Fails}
		tellReplies(&peer, &p)
		if p.State == upstream.StateUnavail {
			peer.Why, peer.Since = shutReason, time.Now().Add(-p.OutFor)
		}
		if p.ID != p.Line {
			peer.Order = orders[consensus.ServerID(p.AdminID)]
		}
		peers[p.Line] = append(peers[p.Line], peer)
	}
	for i := range u.Servers {
		id := u.Servers[i].LineID(u.Config.Key())
		at := consensus.ServerID(id)
		line := u.Servers[i].Written()
		s := control.Server{
			Server: u.Servers[i].Name, ID: control.HexID(id), Source: "file", Parameters: line.Written(),
			Order: orders[at], Modified: edits.ModifiedAt(at), Peers: append([]control.Peer{}, peers[id]...),
		}
		if added[at] {
			s.Source = "added"
		}
		out.Servers = append(out.Servers, s)
		delete(peers, id) // of equal lines the first has them
	}
	return out
}
