package cluster

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/vip"
)

// A node that cannot follow the cluster's decisions gives up its traffic if others can take it: it reports not ready, so that
// virtual IPs, routes, DNS answers and external load balancers move to other nodes. Its ports stay open. It compares itself only with the
// nodes that it can reach, so a fault that all nodes share, or a partition, closes nothing.

// giveUpTrafficDelay is how long other nodes must have been more capable before this one gives up its traffic. When a fault hits
// all nodes, their reports arrive within that time.
const giveUpTrafficDelay = 3 * time.Second

// giveUpTrafficDelayPerNode lengthens that delay in a large cluster, where gossip is slower.
const giveUpTrafficDelayPerNode = 90 * time.Millisecond

// SetReady publishes in gossip that this node's client ports are open.
func (c *Cluster) SetReady() {
	// A node that starts with outdated state has no traffic yet, and should not attract any.
	if !c.SelfCapabilities().Has(capability.FollowsLog) && c.othersCanTakeTraffic() {
		c.setGaveUpTraffic(true)
	}
	c.portsOpenedAt.CompareAndSwap(nil, new(time.Now()))
	c.updateGossipMeta(metaBroadcastTimeout, func(*gossip.NodeMeta) {})
}

// HasOpenedPorts reports whether SetReady was called. Until then, this node has no clients and may have no configuration.
func (c *Cluster) HasOpenedPorts() bool { return c.portsOpenedAt.Load() != nil }

// SetDraining publishes in gossip whether this node is draining.
func (c *Cluster) SetDraining(on bool) {
	if c != nil && c.Gossip() != nil && !c.gossipStopped.Load() {
		c.updateGossipMeta(metaBroadcastTimeout, func(m *gossip.NodeMeta) { m.Draining = on })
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
	m.HasBGPSession = c.opts.HasBGPSession != nil && c.opts.HasBGPSession()
	m.Ready = c.HasOpenedPorts() && !c.gaveUpTraffic.Load() && !m.Draining && !m.Restarting
}

// reportStatus decides whether this node gives up its traffic, and publishes its capabilities if they have changed.
func (c *Cluster) reportStatus(outranked *sustained) {
	canTake := c.othersCanTakeTraffic()
	isDue := outranked.update(canTake, time.Now()) >= max(giveUpTrafficDelay, giveUpTrafficDelayPerNode*time.Duration(c.NumAliveNodes()))
	c.setGaveUpTraffic(canTake && c.HasOpenedPorts() && (isDue || c.gaveUpTraffic.Load()))
	published := *c.selfMeta.Load()
	current := published
	c.deriveStatus(&current)
	if current != published {
		c.updateGossipMeta(0, func(*gossip.NodeMeta) {})
	}
}

func (c *Cluster) setGaveUpTraffic(gaveUp bool) {
	if c.gaveUpTraffic.Swap(gaveUp) == gaveUp {
		return
	}
	problem := c.SelfCapabilities().Lacks(capability.Current)
	switch {
	case gaveUp:
		c.log.Logf(errorlog.Warn, 0, "cluster: this node %s; it reports not ready and leaves its traffic to the other nodes", problem)
	case problem != "":
		c.log.Logf(errorlog.Warn, 0, "cluster: this node %s, but no other node can take its traffic; it reports ready again", problem)
	default:
		c.log.Logf(errorlog.Notice, 0, "cluster: this node has caught up with the cluster; it reports ready again")
	}
}

// othersCanTakeTraffic reports whether more capable nodes could serve this node's clients.
func (c *Cluster) othersCanTakeTraffic() bool {
	own := c.SelfCapabilities()
	if own.Has(capability.Current) {
		return false
	}
	if c.AwaitsAdmission() { // it has found the cluster only after opening its ports, and may not be in gossip yet
		return true
	}
	var others []trafficTaker
	followTimeout := c.Raft().FollowTimeout()
	for _, m := range c.Members() {
		if m.ID != string(c.SelfID()) && !isUnproven(m, c.portsOpenedAt.Load(), followTimeout) {
			others = append(others, newTrafficTaker(c.MemberCapabilities(m), &m.NodeMeta))
		}
	}
	return newTrafficTaker(own, c.selfMeta.Load()).canLeaveTrafficTo(others)
}

// isUnproven reports whether a member may claim to follow the log only because it has just started. A node learns of all members
// when it starts itself, so this concerns only those that have appeared since it opened its ports.
func isUnproven(m gossip.Member, portsOpenedAt *time.Time, followTimeout time.Duration) bool {
	return portsOpenedAt != nil && m.AliveChangedAt.After(*portsOpenedAt) && time.Since(m.AliveChangedAt) < followTimeout
}

// trafficTaker describes a node for the decision to give up traffic.
type trafficTaker struct {
	capabilities  capability.Set
	claims        []vip.VIPClaim // the virtual IPs that the node can hold
	hasBGPSession bool
}

func newTrafficTaker(capabilities capability.Set, m *gossip.NodeMeta) trafficTaker {
	return trafficTaker{capabilities: capabilities, claims: vip.DecodeClaims(m.Addresses), hasBGPSession: m.HasBGPSession}
}

// canLeaveTrafficTo reports whether some of the other nodes serve clients, are strictly more capable than n, and together can hold
// all of its virtual IPs and replace its routes. Two nodes therefore never leave their traffic to each other.
func (n trafficTaker) canLeaveTrafficTo(others []trafficTaker) bool {
	own := n.capabilities & capability.Current
	better := slices.DeleteFunc(slices.Clone(others), func(other trafficTaker) bool {
		return !other.capabilities.Has(own|capability.ServesClients) || other.capabilities&capability.Current == own
	})
	for _, claim := range n.claims {
		canHold := func(other trafficTaker) bool {
			return slices.ContainsFunc(other.claims, func(c vip.VIPClaim) bool { return !c.IsNodeOwnAddr && !c.HookFailed && c.Addr == claim.Addr })
		}
		if !claim.IsNodeOwnAddr && !slices.ContainsFunc(better, canHold) {
			return false
		}
	}
	return slices.ContainsFunc(better, func(other trafficTaker) bool { return other.hasBGPSession || !n.hasBGPSession })
}

// sustained measures how long a condition has held without interruption.
type sustained struct{ since time.Time }

// update records whether the condition holds now, and returns for how long it has.
func (s *sustained) update(holds bool, now time.Time) time.Duration {
	if !holds {
		s.since = time.Time{}
		return 0
	}
	if s.since.IsZero() {
		s.since = now
	}
	return now.Sub(s.since)
}
