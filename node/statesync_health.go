package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/upstream"
)

// Gossip identifies peers by 64-bit keys, which only nodes that have the peer can map back. Reports on unknown peers
// are held until those peers appear.

// maxPendingReports bounds the reports held for unknown peers. peerRefreshInterval is how often the peer list is
// checked for them.
const (
	maxPendingReports   = 100_000
	peerRefreshInterval = time.Second
)

// peerIndex maps gossip keys to this node's peers.
type peerIndex struct {
	peers      map[uint64]upstream.PeerID
	revision   lb.PeersRevision // of peers
	refreshed  time.Time
	pending    map[uint64][]gossip.Report // latest report of each node on unknown peers
	numPending int
}

// Report implements lb.ClusterSync.
func (f *clusterSync) Report(r health.Report) {
	if g := f.cluster.gossip.Load(); g != nil {
		g.Publish(gossip.Report{
			Key: r.Peer.Key(), Status: uint8(r.Status), Reason: uint8(r.Reason), Since: r.Since, Latency: r.Latency,
			Gone: r.Status == health.StatusUnknown,
		})
	}
}

// onReports passes other nodes' health reports to the balancer. Gossip never calls onReports, onMembers, onReportsFresh
// and onRecords concurrently.
func (f *clusterSync) onReports(list []gossip.Report) {
	f.refreshPeerIndex()
	known := make([]health.Report, 0, len(list))
	for _, r := range list {
		if peer, ok := f.peerIndex.peers[r.Key]; ok {
			known = append(known, reportOf(peer, &r))
		} else {
			f.peerIndex.addPending(r)
		}
	}
	f.balancer.ReceiveReports(known)
}

func reportOf(peer upstream.PeerID, r *gossip.Report) health.Report {
	h := health.Report{
		Peer: peer, Node: r.Node, Boot: r.Boot, Seq: r.Seq,
		Status: health.Status(r.Status), Reason: health.Reason(r.Reason), Since: r.Since, Latency: r.Latency,
	}
	if r.Gone {
		h.Status = health.StatusUnknown
	}
	return h
}

// addPending stores a report on an unknown peer.
func (d *peerIndex) addPending(r gossip.Report) {
	list := d.pending[r.Key]
	i := slices.IndexFunc(list, func(o gossip.Report) bool { return o.Node == r.Node })
	switch {
	case i >= 0 && cmp.Or(cmp.Compare(list[i].Boot, r.Boot), cmp.Compare(list[i].Seq, r.Seq)) > 0:
	case i >= 0:
		list[i] = r
	case d.numPending < maxPendingReports:
		d.pending[r.Key] = append(list, r)
		d.numPending++
	}
}

// refreshPeerIndex rebuilds the index if the peers have changed, and delivers pending reports on new peers.
func (f *clusterSync) refreshPeerIndex() {
	d := &f.peerIndex
	if time.Since(d.refreshed) < peerRefreshInterval {
		return
	}
	d.refreshed = time.Now()
	revision := f.balancer.PeersRevision()
	if d.peers != nil && revision == d.revision {
		return
	}
	d.revision, d.peers = revision, map[uint64]upstream.PeerID{}
	for _, id := range f.balancer.Peers() {
		d.peers[id.Key()] = id
	}
	var reports []health.Report
	for key, list := range d.pending {
		if peer, ok := d.peers[key]; ok {
			for i := range list {
				reports = append(reports, reportOf(peer, &list[i]))
			}
			d.numPending -= len(list)
			delete(d.pending, key)
		}
	}
	f.balancer.ReceiveReports(reports)
}

// onMembers handles a gossip membership change. It updates the set of nodes that share health checks.
func (f *clusterSync) onMembers(members []gossip.Member) {
	members = f.cluster.filterAdmitted(members)
	nodes := health.Nodes{Self: string(f.cluster.selfID())}
	for _, m := range members {
		if m.Alive && m.Ready && !m.Draining {
			nodes.Alive = append(nodes.Alive, m.ID)
		}
	}
	f.logMemberChanges(members)
	f.balancer.SetNodes(nodes)
	f.sessionSync.live.set(members)
	f.dns.wake()
	f.cluster.vipAgent.Load().Wake()
}

// onReportsFresh marks the reports of the given nodes as still valid.
func (f *clusterSync) onReportsFresh(ids []string) {
	f.refreshPeerIndex()
	f.balancer.RefreshReports(ids)
}

// memberState is a node's last state in gossip.
type memberState struct {
	alive bool
	boot  uint64
}

// logMemberChanges logs nodes that came up, restarted, stopped or failed.
func (f *clusterSync) logMemberChanges(members []gossip.Member) {
	for _, m := range members {
		if m.ID == string(f.cluster.selfID()) {
			continue
		}
		before, known := f.seen[m.ID]
		f.seen[m.ID] = memberState{alive: m.Alive, boot: m.Boot}
		switch {
		case m.Alive && (!known || !before.alive):
			f.log.Logf(errorlog.Notice, 0, "cluster: node %q (%s) is alive", m.Name, m.Link)
		case m.Alive && before.boot != m.Boot:
			f.log.Logf(errorlog.Notice, 0, "cluster: node %q has restarted", m.Name)
		case known && before.alive && !m.Alive && m.Restarting:
			f.log.Logf(errorlog.Notice, 0, "cluster: node %q stops", m.Name)
		case known && before.alive && !m.Alive:
			f.log.Logf(errorlog.Warn, 0, "cluster: node %q is dead", m.Name)
		}
	}
}
