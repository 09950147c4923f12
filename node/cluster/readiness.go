package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/vip"
)

// A node that serves clients worse than others, or cannot follow the cluster's decisions, gives up its traffic: it reports not ready, so
// that virtual IPs, routes, DNS answers and external load balancers move to other nodes. Its ports stay open. It compares itself only with
// the nodes that it can reach (trafficrank.go), so a fault that all nodes share, or a partition, closes nothing.

// giveUpTrafficDelay is how long other nodes must have been more capable before this one gives up its traffic. When a fault hits
// all nodes, their reports arrive within that time.
const giveUpTrafficDelay = 3 * time.Second

// giveUpTrafficDelayPerNode lengthens that delay in a large cluster, where gossip is slower.
const giveUpTrafficDelayPerNode = 90 * time.Millisecond

// comparedFaults are reported only after a fault that all nodes share has been ruled out.
const comparedFaults = capability.MissesUpstream | capability.NoClientLink | capability.Outdated

// GiveUpTrafficDelay returns how long a difference between the nodes must last before it moves traffic.
func (c *Cluster) GiveUpTrafficDelay() time.Duration {
	return max(giveUpTrafficDelay, giveUpTrafficDelayPerNode*time.Duration(c.NumAliveNodes()))
}

// SetReady publishes in gossip that this node's client ports are open.
func (c *Cluster) SetReady() {
	// A node that starts with outdated state has no traffic yet, and should not attract any.
	if !c.SelfCapabilities().Has(capability.FollowsLog) && c.othersCanTakeTraffic(ServiceReport{}, rankHigher) {
		c.setGaveUpTraffic(true, ServiceReport{})
	}
	c.portsOpenedAt.CompareAndSwap(nil, new(time.Now()))
	c.updateGossipMeta(metaBroadcastTimeout, func(*gossip.NodeMeta) {})
}

// HasOpenedPorts reports whether SetReady was called. Until then, this node has no clients and may have no configuration.
func (c *Cluster) HasOpenedPorts() bool { return c.portsOpenedAt.Load() != nil }

// SetDraining publishes in gossip whether this node is draining.
func (c *Cluster) SetDraining(on bool) { c.publishDraining(on, metaBroadcastTimeout) }

// InheritDrain continues the drain of the old process of an upgrade. It does not wait for gossip, because no process accepts clients meanwhile.
func (c *Cluster) InheritDrain() { c.publishDraining(true, 0) }

func (c *Cluster) publishDraining(on bool, timeout time.Duration) {
	if c != nil && c.Gossip() != nil && !c.gossipStopped.Load() {
		c.updateGossipMeta(timeout, func(m *gossip.NodeMeta) { m.Draining = on })
	}
}

// GaveUpTraffic reports whether this node leaves its traffic to more capable nodes.
func (c *Cluster) GaveUpTraffic() bool { return c.gaveUpTraffic.Load() }

// OtherNodeAnnounces reports whether another node is ready and has a BGP session.
func (c *Cluster) OtherNodeAnnounces() bool {
	return slices.ContainsFunc(c.Members(), func(m gossip.Member) bool {
		return m.ID != string(c.SelfID()) && m.Alive && m.Ready && m.HasBGPSession
	})
}

// deriveStatus sets the fields of this node's gossip metadata that follow from its state.
func (c *Cluster) deriveStatus(m *gossip.NodeMeta) {
	m.Refused = c.Raft().RejectionError() != nil
	m.Impairments = uint8(c.localImpairments())
	m.Faults = uint8(c.faults.Load())
	m.SharesLoadSince = c.sharesLoadSince.Load()
	m.HasBGPSession = c.opts.HasBGPSession != nil && c.opts.HasBGPSession()
	m.Ready = c.HasOpenedPorts() && !c.gaveUpTraffic.Load() && !m.Draining && !m.Restarting
	if c.IsReplica() && !c.replica.HasRoutes() {
		m.Ready = false
	}
}

// reportStatus decides whether this node gives up its traffic, and publishes its capabilities if they have changed.
func (c *Cluster) reportStatus(outranked *sustained.Condition) {
	if !c.keepsInheritedWithdrawal() {
		c.decideOnTraffic(outranked)
	}
	published := *c.selfMeta.Load()
	current := published
	c.deriveStatus(&current)
	if current != published {
		c.updateGossipMeta(0, func(*gossip.NodeMeta) {})
	}
}

func (c *Cluster) decideOnTraffic(outranked *sustained.Condition) {
	now := time.Now()
	report := c.serviceReport()
	withdrawal := c.Withdrawal()
	hadGivenUp := c.gaveUpTraffic.Load()
	// While its servers restart, no node reaches an upstream. That is no reason for a node that has missed it to return.
	staysOut := report.Faults&capability.MissesUpstream != 0 || (report.Faults.Reason() == "" && withdrawal.isWaiting(now))
	minRank := rankHigher
	if hadGivenUp && staysOut {
		minRank = rankEqual
	}
	canTake := c.othersCanTakeTraffic(report, minRank)
	isCompared := report.Faults&comparedFaults != 0
	isDue := outranked.Update(canTake) >= c.GiveUpTrafficDelay() || isCompared || hadGivenUp
	isOutOfService := hadGivenUp && report.Faults.Reason() != ""
	if isDue && !isOutOfService && c.Gossip().Isolated() { // the other nodes may be dead, which takes gossip longer to conclude
		isDue = false
	}
	givesUp := canTake && c.HasOpenedPorts() && isDue

	wasWaiting := withdrawal.Faults == capability.Flapping
	withdrawal.update(report.Faults, givesUp, now)
	if withdrawal.Faults == capability.Flapping && !wasWaiting {
		c.log.Logf(errorlog.Warn, 0, "cluster: this node has recovered, but has failed repeatedly; it takes traffic in %v", withdrawal.ReturnDelay)
	}
	if givesUp { // readers must not find a withdrawal without its reason
		c.setWithdrawal(withdrawal)
	}
	c.setGaveUpTraffic(givesUp, report)
	c.setWithdrawal(withdrawal)
	c.faults.Store(uint32(report.Faults | withdrawal.Faults))
}

func (c *Cluster) setGaveUpTraffic(gaveUp bool, report ServiceReport) {
	if c.gaveUpTraffic.Swap(gaveUp) == gaveUp {
		return
	}
	problem := cmp.Or(report.Faults.Reason(), c.SelfCapabilities().Lacks(capability.Current))
	if report.Cause != "" {
		problem += " (" + report.Cause + ")"
	}
	switch {
	case gaveUp:
		c.log.Logf(errorlog.Warn, 0, "cluster: this node %s; it reports not ready and leaves its traffic to the other nodes", problem)
	case problem != "":
		c.log.Logf(errorlog.Warn, 0, "cluster: this node %s, but no other node can take its traffic; it reports ready again", problem)
	case c.Withdrawal().Faults != 0:
		c.log.Logf(errorlog.Notice, 0, "cluster: this node can serve clients; it reports ready again")
	default:
		c.log.Logf(errorlog.Notice, 0, "cluster: this node has caught up with the cluster; it reports ready again")
	}
}

// othersCanTakeTraffic reports whether nodes with at least minRank could serve this node's clients.
func (c *Cluster) othersCanTakeTraffic(report ServiceReport, minRank rank) bool {
	own := c.SelfCapabilities()
	if own.Has(capability.Current) && report.Faults.Reason() == "" && minRank == rankHigher {
		return false
	}
	if c.AwaitsAdmission() { // it has found the cluster only after opening its ports, and may not be in gossip yet
		return true
	}
	var others []trafficTaker
	followTimeout := c.Raft().FollowTimeout()
	for _, m := range c.Members() {
		if m.ID == string(c.SelfID()) || !m.Alive {
			continue
		}
		other := newTrafficTaker(c.MemberCapabilities(m)|c.needlessForRouting(), &m.NodeMeta)
		other.isUnproven = isUnproven(m, c.portsOpenedAt.Load(), followTimeout)
		other.reachesMore = report.ReachMore[m.ID]
		// Any failure of the other node is a reason to keep traffic, but only a lasting one is a reason to take it back.
		other.reachesLess = report.ReachLess[m.ID] && (!c.gaveUpTraffic.Load() || other.faults&capability.MissesUpstream != 0)
		others = append(others, other)
	}
	self := newTrafficTaker(own|c.needlessForRouting(), c.selfMeta.Load())
	self.faults = report.Faults
	return self.canLeaveTrafficTo(others, minRank)
}

// isUnproven reports whether a member may claim to follow the log only because it has just started. A node learns of all members
// when it starts itself, so this concerns only those that have appeared since it opened its ports.
func isUnproven(m gossip.Member, portsOpenedAt *time.Time, followTimeout time.Duration) bool {
	return portsOpenedAt != nil && m.AliveChangedAt.After(*portsOpenedAt) && time.Since(m.AliveChangedAt) < followTimeout
}

func newTrafficTaker(capabilities capability.Set, m *gossip.NodeMeta) trafficTaker {
	return trafficTaker{
		capabilities:  capabilities,
		faults:        capability.Faults(m.Faults),
		claims:        vip.DecodeClaims(m.Addresses),
		hasBGPSession: m.HasBGPSession,
	}
}
