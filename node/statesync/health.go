package statesync

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/capability"
)

// Gossip identifies upstream peers by 64-bit keys, which a node can resolve only if it has that peer. The balancer therefore has only
// the reports on this node's peers. When a peer appears, its reports are read from gossip's own table.

// peerRefreshInterval is how often the node checks whether peers have appeared or left.
const peerRefreshInterval = time.Second

// peerIndex maps the 64-bit keys in gossiped health reports to this node's upstream peers.
type peerIndex struct {
	peersByKey    map[uint64]upstream.PeerID
	peersRevision lb.PeersRevision // revision of the balancer's peer list from which peersByKey was built
	lastRefresh   time.Time
}

// Report implements lb.ClusterSync.
func (f *Syncer) Report(r health.PeerReport) {
	if f.cluster.Gossip() == nil {
		return
	}
	report := gossip.HealthReport{
		PeerKey: r.Peer.Key(), Status: uint8(r.Status), Reason: uint8(r.Reason), StatusSince: r.Since, ProbeLatency: r.Latency,
		Withdrawn: r.Status == health.StatusUnknown,
	}
	f.reportGate.send(report, f.publishReport)
}

func (f *Syncer) publishReport(r gossip.HealthReport) { f.cluster.Gossip().PublishReport(r) }

// reportGate holds back a node's health reports until it is one of several that share the checks. A node that starts checks every peer,
// and withdraws most of those reports moments later; each would be gossiped twice to all nodes. The zero value holds them back.
type reportGate struct {
	mu     sync.Mutex
	isOpen bool
	held   map[uint64]gossip.HealthReport // by PeerKey
}

// send passes r to publish, now or when the gate opens.
func (g *reportGate) send(r gossip.HealthReport, publish func(gossip.HealthReport)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.isOpen:
		publish(r)
	case r.Withdrawn:
		delete(g.held, r.PeerKey)
	case g.held == nil:
		g.held = map[uint64]gossip.HealthReport{r.PeerKey: r}
	default:
		g.held[r.PeerKey] = r
	}
}

// open publishes the reports that are held back, and lets all later ones pass.
func (g *reportGate) open(publish func(gossip.HealthReport)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isOpen = true
	for _, r := range g.held {
		publish(r)
	}
	g.held = nil
}

// onHealthReports passes other nodes' health reports to the balancer. Gossip never calls onHealthReports, OnMembers, refreshHealthReports
// and onGossipRecords concurrently.
func (f *Syncer) onHealthReports(list []gossip.HealthReport) {
	f.refreshPeerIndex()
	f.deliverHealthReports(list)
}

func (f *Syncer) deliverHealthReports(list []gossip.HealthReport) {
	known := make([]health.PeerReport, 0, len(list))
	for _, r := range list {
		if peer, ok := f.peerIndex.peersByKey[r.PeerKey]; ok {
			known = append(known, toHealthReport(peer, &r))
		}
	}
	f.Balancer.ReceiveHealthReports(known)
}

func toHealthReport(peer upstream.PeerID, r *gossip.HealthReport) health.PeerReport {
	h := health.PeerReport{
		Peer: peer, Node: r.ReporterNode, Boot: r.BootCount, Seq: r.Seq,
		Status: health.CheckStatus(r.Status), Reason: health.FailureReason(r.Reason), Since: r.StatusSince, Latency: r.ProbeLatency,
	}
	if r.Withdrawn {
		h.Status = health.StatusUnknown
	}
	return h
}

// refreshPeerIndex rebuilds the index if the upstream peers have changed. The balancer then loses the reports on those that have
// left, and gets the reports on the new ones.
func (f *Syncer) refreshPeerIndex() {
	index := &f.peerIndex
	g := f.cluster.Gossip() // its callbacks can run before the cluster has stored it
	if g == nil || time.Since(index.lastRefresh) < peerRefreshInterval {
		return
	}
	index.lastRefresh = time.Now()
	revision := f.Balancer.PeersRevision()
	if index.peersByKey != nil && revision == index.peersRevision {
		return
	}
	index.peersRevision = revision
	before := index.peersByKey
	index.peersByKey = map[uint64]upstream.PeerID{}
	for _, id := range f.Balancer.Peers() {
		index.peersByKey[id.Key()] = id
	}
	var departed []upstream.PeerID
	for key, id := range before {
		if _, remains := index.peersByKey[key]; !remains {
			departed = append(departed, id)
		}
	}
	f.Balancer.ForgetHealthReports(departed)
	f.deliverHealthReports(g.HealthReports(func(key uint64) bool {
		_, wasKnown := before[key]
		return !wasKnown
	}))
}

// OnMembers implements cluster.Observer. It updates the set of nodes that share health checks.
func (f *Syncer) OnMembers(members []gossip.Member) {
	nodes := health.ClusterNodes{SelfID: string(f.cluster.SelfID())}
	serving := slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool {
		return !f.cluster.MemberCapabilities(m).Has(capability.ServesClients)
	})
	for _, m := range capability.Prefer(serving, capability.Current, f.cluster.MemberCapabilities) { // an impaired node may lack new servers
		nodes.AliveIDs = append(nodes.AliveIDs, m.ID)
	}
	f.Balancer.SetHealthCheckNodes(nodes)
	f.sharesHealthChecks.Store(len(nodes.AliveIDs) > 1 && slices.Contains(nodes.AliveIDs, nodes.SelfID))
	f.openReportGateIfDue()
	withSessions := slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return m.Witness })
	if hasNewNode := f.liveNodes.set(withSessions); hasNewNode {
		f.newSessions.resume()
	}
	f.Pools.OnMembersChanged()
}

func (f *Syncer) openReportGateIfDue() {
	if f.sharesHealthChecks.Load() && !f.cluster.IsConverging() {
		f.reportGate.open(f.publishReport)
	}
}

// delayedGossipThinning is how much less often a new node checks healthy peers while it stays out of gossip. A hundred such nodes would
// otherwise each check every peer.
const delayedGossipThinning = 12

func (f *Syncer) thinHealthChecks() {
	factor := 1
	if f.cluster.IsGossipDelayed() {
		factor = delayedGossipThinning
	}
	f.Balancer.ThinHealthChecks(factor)
}

// refreshHealthReports marks the health reports from the given nodes as still valid.
func (f *Syncer) refreshHealthReports(ids []string) {
	f.refreshPeerIndex()
	f.Balancer.RenewHealthReports(ids)
}
