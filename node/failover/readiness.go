package failover

import (
	"context"
	"slices"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/readiness"
)

// This file reports the facts of the cluster and the process to package readiness, and publishes its decision.

const (
	// giveUpTrafficDelay is readiness.ClusterFacts.SettleTime. giveUpTrafficDelayPerNode lengthens it in a large cluster, where gossip
	// is slower.
	giveUpTrafficDelay        = 3 * time.Second
	giveUpTrafficDelayPerNode = 90 * time.Millisecond
	// refreshInterval is how often the facts of the cluster are reported.
	refreshInterval = 500 * time.Millisecond
	// rejoinTime is how long a process needs in an upgrade to find the other nodes and their probe results.
	rejoinTime = 3 * time.Second
	// A node is parted from one that has answered no ping directly for partedTime. Raft needs up to reconnectTime after that has ended.
	partedTime    = 2 * time.Second
	reconnectTime = 15 * time.Second
	// standBackTime outlasts a drain's wait for gossip, and the move that follows.
	standBackTime = 30 * time.Second
)

// Readiness returns the owner of the decision whether this node takes traffic.
func (s *Service) Readiness() *readiness.Owner { return s.readiness }

// GiveUpTrafficDelay returns how long a difference between the nodes must last before it moves traffic.
func (s *Service) GiveUpTrafficDelay() time.Duration {
	return max(giveUpTrafficDelay, giveUpTrafficDelayPerNode*time.Duration(s.cluster.NumAliveNodes()))
}

// ReportPortsListen reports that this node's client ports are open. It does not wait for gossip.
func (s *Service) ReportPortsListen() {
	s.refreshReadiness(func(f *readiness.Facts) {
		f.PortsListen = true
		f.RejoinsUntil = s.rejoinDeadline()
	})
	s.cluster.MarkPortsOpened()
	notify(s.reachChanged)
}

// rejoinDeadline returns readiness.Facts.RejoinsUntil for a process that opens its ports or rejoins gossip now.
func (s *Service) rejoinDeadline() time.Time {
	if !s.readiness.Decision().Withdrawn {
		return time.Time{}
	}
	return time.Now().Add(rejoinTime)
}

// SetDrained reports a drain or its end. It does not wait for gossip.
func (s *Service) SetDrained(on bool) {
	s.steering.SetDrained(on)
	s.readiness.Update(func(f *readiness.Facts) { f.Drained = on })
	s.dismissIdleClients()
	notify(s.reachChanged)
}

// dismissIdleClients makes clients connect again after their requests while this node is drained, or leaves its traffic to better ones.
func (s *Service) dismissIdleClients() {
	s.dismissalMu.Lock()
	defer s.dismissalMu.Unlock()
	facts := s.readiness.Facts()
	dismisses := facts.Drained || s.readiness.Decision().Withdrawn
	if dismisses == s.dismisses || (facts.Stopping && !dismisses) {
		return
	}
	s.dismisses = dismisses
	s.balancer.SetDraining(dismisses)
}

// AnnounceShutdown reports that the node is shutting down, and waits briefly for gossip. s may be nil.
func (s *Service) AnnounceShutdown() {
	if s != nil {
		s.readiness.Update(func(f *readiness.Facts) { f.Stopping = true })
		s.cluster.AwaitMetaBroadcast()
	}
}

// StandBack makes this node the last choice for addresses for a while.
func (s *Service) StandBack() {
	s.readiness.Update(func(f *readiness.Facts) { f.StandsBackUntil = time.Now().Add(standBackTime) })
}

// LastFaultAt returns when clients last had to leave this node: it had given up its traffic, or their connections were not accepted.
func (s *Service) LastFaultAt() time.Time { return s.readiness.History().ClientsLeftAt }

// followCluster reports the cluster's facts until ctx is done.
func (s *Service) followCluster(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.Next(refreshInterval):
		case <-s.factsChanged:
		}
		s.Refresh()
		s.dismissIdleClients()
	}
}

// Refresh reports the cluster's facts now, instead of within refreshInterval.
func (s *Service) Refresh() { s.refreshReadiness(func(*readiness.Facts) {}) }

// refreshReadiness reports the cluster's facts together with another change.
func (s *Service) refreshReadiness(change func(*readiness.Facts)) {
	if s.cluster.Gossip() == nil { // the node is standalone, or its cluster is not open yet
		s.readiness.Update(change)
		return
	}
	s.factsMu.Lock()
	defer s.factsMu.Unlock()
	facts := s.clusterFacts()
	s.readiness.Update(func(f *readiness.Facts) {
		f.Cluster = facts
		change(f)
	})
	s.cluster.RefreshMeta()
}

func (s *Service) clusterFacts() readiness.ClusterFacts {
	isRejected := s.cluster.Raft().RejectionError() != nil || (s.cluster.RejectionReason() != "" && !s.cluster.HasOpenedPorts())
	facts := readiness.ClusterFacts{
		IsWitness:       s.cluster.IsWitness(),
		Rejected:        isRejected && s.replica == nil,
		AwaitsAdmission: s.cluster.AwaitsAdmission(),
		Self:            s.nodeOf(s.self(), s.cluster.SelfCapabilities()),
	}
	facts.HolderIsInOtherEpoch = len(s.cluster.Config().Addresses) > 0 && slices.ContainsFunc(s.cluster.Members(), s.isHolderInOtherEpoch)
	if s.replica != nil {
		facts.LacksRoutes = !s.replica.HasRoutes()
		facts.Outdated = s.replica.OutdatedCause()
	}
	isImpaired := !facts.Self.Capabilities.Has(capability.Current) || facts.Outdated != ""
	if s.cluster.HasLeftGossip() || !(isImpaired || s.comparesItself()) {
		return facts
	}
	facts.Isolated = s.cluster.Gossip().Isolated()
	facts.SettleTime = s.GiveUpTrafficDelay()
	followTimeout := s.cluster.Raft().FollowTimeout()
	if s.cluster.IsRejoining() { // the others are known to be ahead
		facts.SettleTime = 0
		followTimeout = 0
	}
	for _, m := range s.cluster.Members() {
		if m.ID == string(s.cluster.SelfID()) || !m.Alive {
			continue
		}
		other := s.nodeOf(&m, s.cluster.MemberCapabilities(m))
		other.IsUnproven = isUnproven(m, s.cluster.PortsOpenedAt(), followTimeout) || s.isPartedFromEqual(m, facts.Self.Capabilities)
		facts.Others = append(facts.Others, other)
	}
	return facts
}

func (s *Service) isHolderInOtherEpoch(m gossip.Member) bool {
	isOtherReadyNode := m.Alive && m.Ready && m.ID != string(s.cluster.SelfID())
	return isOtherReadyNode && len(placement.HeldVIPs(m.Addresses)) > 0 && s.cluster.IsPartedByRecovery(m.ID)
}

// isPartedFromEqual reports whether this node lacks only the link to m, its partner in a pair with a witness, and has missed no change.
// Which of the two follows the log then depends on which happens to lead, and a move to m could not keep the connections.
func (s *Service) isPartedFromEqual(m gossip.Member, own capability.Set) bool {
	isPartner := !m.Witness && s.cluster.NumAliveNodes() > 2 && len(s.cluster.OtherServingNodes()) == 1
	if !isPartner {
		return false
	}
	if time.Since(m.AckedAt) >= partedTime {
		s.partedAt = time.Now()
	}
	lacksOnlyLeader := own|capability.FollowsLog == capability.All
	return lacksOnlyLeader && time.Since(s.partedAt) < reconnectTime && m.AppliedIndex <= s.cluster.Raft().State().Index()
}

// comparesItself reports whether the current decision depends on the other nodes.
func (s *Service) comparesItself() bool {
	d := s.readiness.Decision()
	return d.Withdrawn || d.Problem != ""
}

// isUnproven reports whether a member may claim to follow the log only because it has just started. A node learns of all members
// when it starts itself, so this concerns only those that have appeared since it opened its ports.
func isUnproven(m gossip.Member, portsOpenedAt *time.Time, followTimeout time.Duration) bool {
	return portsOpenedAt != nil && m.AliveChangedAt.After(*portsOpenedAt) && time.Since(m.AliveChangedAt) < followTimeout
}

// onDecision publishes a new decision in this node's metadata, and wakes what follows it. It waits for nothing.
func (s *Service) onDecision() {
	s.cluster.RefreshMeta()
	s.agent.Load().Wake()
	s.wakeComparison()
}

// wakeComparison makes a node with a fault compare itself with the others now.
func (s *Service) wakeComparison() {
	if s.comparesItself() {
		notify(s.factsChanged)
	}
}

// Describe implements cluster.Failover.
func (s *Service) Describe(m *gossip.NodeMeta) {
	d := s.readiness.Decision()
	m.Ready = d.IsReady() && !m.Restarting
	m.Draining = d.State == readiness.Draining
	m.Faults = uint8(d.Faults)
	m.HasBGPSession = s.opts.Speaker.HasSession()
}

// readinessOf returns a state as the balancer names it.
func readinessOf(s readiness.State) lb.Readiness {
	return [...]lb.Readiness{
		readiness.Starting:        lb.Starting,
		readiness.Ready:           lb.Ready,
		readiness.Rejected:        lb.RefusedByCluster,
		readiness.Draining:        lb.Draining,
		readiness.OutOfSync:       lb.OutOfSync,
		readiness.NoClientLink:    lb.NoClientLink,
		readiness.CannotAccept:    lb.CannotAccept,
		readiness.MissesUpstream:  lb.MissesUpstream,
		readiness.Flapping:        lb.Flapping,
		readiness.Witness:         lb.Starting, // it has no "ready" location
		readiness.FailsLocalCheck: lb.FailsLocalCheck,
	}[s]
}
