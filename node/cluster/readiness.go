package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/failover/vip"
)

// This file reports the cluster's facts to package readiness, and publishes its decision in gossip.

const (
	// giveUpTrafficDelay is readiness.ClusterFacts.SettleTime. giveUpTrafficDelayPerNode lengthens it in a large cluster, where gossip
	// is slower.
	giveUpTrafficDelay        = 3 * time.Second
	giveUpTrafficDelayPerNode = 90 * time.Millisecond
	// rejoinTime is how long a process needs in an upgrade to find the other nodes and their probe results.
	rejoinTime = 3 * time.Second
	// standBackTime outlasts a drain's wait for gossip, and the move that follows.
	standBackTime = 30 * time.Second
)

// Readiness returns the owner of the decision whether this node takes traffic.
func (c *Cluster) Readiness() *readiness.Owner { return c.readiness }

// GiveUpTrafficDelay returns how long a difference between the nodes must last before it moves traffic.
func (c *Cluster) GiveUpTrafficDelay() time.Duration {
	return max(giveUpTrafficDelay, giveUpTrafficDelayPerNode*time.Duration(c.NumAliveNodes()))
}

// ReportPortsListen reports that this node's client ports are open. It does not wait for gossip.
func (c *Cluster) ReportPortsListen() {
	c.refreshReadiness(func(f *readiness.Facts) {
		f.PortsListen = true
		f.RejoinsUntil = c.rejoinDeadline()
	})
	c.portsOpenedAt.CompareAndSwap(nil, new(time.Now()))
}

// rejoinDeadline returns readiness.Facts.RejoinsUntil for a process that opens its ports or rejoins gossip now.
func (c *Cluster) rejoinDeadline() time.Time {
	if !c.readiness.Decision().Withdrawn {
		return time.Time{}
	}
	return time.Now().Add(rejoinTime)
}

// HasOpenedPorts reports whether ReportPortsListen was called. Until then, this node has no clients and may have no configuration.
func (c *Cluster) HasOpenedPorts() bool { return c.portsOpenedAt.Load() != nil }

// StandBack makes this node the last choice for addresses for a while.
func (c *Cluster) StandBack() {
	c.readiness.Update(func(f *readiness.Facts) { f.StandsBackUntil = time.Now().Add(standBackTime) })
}

// LastFaultAt returns when clients last had to leave this node: it had given up its traffic, or their connections were not accepted.
func (c *Cluster) LastFaultAt() time.Time { return c.readiness.History().ClientsLeftAt }

// OtherNodeAnnounces reports whether another node is ready and has a BGP session.
func (c *Cluster) OtherNodeAnnounces() bool {
	return slices.ContainsFunc(c.Members(), func(m gossip.Member) bool {
		return m.ID != string(c.SelfID()) && m.Alive && m.Ready && m.HasBGPSession
	})
}

// RefreshReadiness reports the cluster's facts now, instead of within statusInterval.
func (c *Cluster) RefreshReadiness() { c.refreshReadiness(func(*readiness.Facts) {}) }

// refreshReadiness reports the cluster's facts together with another change.
func (c *Cluster) refreshReadiness(change func(*readiness.Facts)) {
	if c.Gossip() == nil { // the node is standalone, or its cluster is not open yet
		c.readiness.Update(change)
		return
	}
	c.factsMu.Lock()
	defer c.factsMu.Unlock()
	facts := c.clusterFacts()
	c.readiness.Update(func(f *readiness.Facts) {
		f.Cluster = facts
		change(f)
	})
	c.changeMeta(func(*gossip.NodeMeta) {})
}

func (c *Cluster) clusterFacts() readiness.ClusterFacts {
	isRejected := c.Raft().RejectionError() != nil || (c.RejectionReason() != "" && !c.HasOpenedPorts())
	facts := readiness.ClusterFacts{
		IsWitness:       c.IsWitness(),
		Rejected:        isRejected && !c.IsReplica(),
		AwaitsAdmission: c.AwaitsAdmission(),
		LacksRoutes:     c.IsReplica() && !c.replica.HasRoutes(),
		Outdated:        c.outdatedCause(),
		Self:            c.readinessNode(c.SelfCapabilities(), c.selfMeta.Load(), func(vip.VIPClaim) bool { return true }),
	}
	isImpaired := !facts.Self.Capabilities.Has(capability.Current) || facts.Outdated != ""
	if c.gossipStopped.Load() || !(isImpaired || c.comparesItself()) {
		return facts
	}
	facts.Isolated = c.Gossip().Isolated()
	facts.SettleTime = c.GiveUpTrafficDelay()
	followTimeout := c.Raft().FollowTimeout()
	if c.isRejoining() { // the others are known to be ahead
		facts.SettleTime = 0
		followTimeout = 0
	}
	for _, m := range c.Members() {
		if m.ID == string(c.SelfID()) || !m.Alive {
			continue
		}
		other := c.readinessNode(c.MemberCapabilities(m), &m.NodeMeta, func(claim vip.VIPClaim) bool { return !claim.IsLastResort() })
		other.ID = m.ID
		other.IsUnproven = isUnproven(m, c.portsOpenedAt.Load(), followTimeout)
		facts.Others = append(facts.Others, other)
	}
	return facts
}

// comparesItself reports whether the current decision depends on the other nodes.
func (c *Cluster) comparesItself() bool {
	d := c.readiness.Decision()
	return d.Withdrawn || d.Problem != ""
}

// readinessNode describes a node, with the virtual IPs whose claim counts.
func (c *Cluster) readinessNode(has capability.Set, m *gossip.NodeMeta, counts func(vip.VIPClaim) bool) readiness.Node {
	n := readiness.Node{Capabilities: has | c.needlessForRouting(), Faults: capability.Faults(m.Faults), HasBGPSession: m.HasBGPSession}
	for _, claim := range vip.DecodeClaims(m.Addresses) {
		if !claim.IsNodeOwnAddr && counts(claim) {
			n.Addresses = append(n.Addresses, claim.Addr)
		}
	}
	return n
}

// isUnproven reports whether a member may claim to follow the log only because it has just started. A node learns of all members
// when it starts itself, so this concerns only those that have appeared since it opened its ports.
func isUnproven(m gossip.Member, portsOpenedAt *time.Time, followTimeout time.Duration) bool {
	return portsOpenedAt != nil && m.AliveChangedAt.After(*portsOpenedAt) && time.Since(m.AliveChangedAt) < followTimeout
}

// onDecision publishes a new decision in this node's metadata, and wakes what follows it. It waits for nothing.
func (c *Cluster) onDecision() {
	if c.selfMeta.Load() != nil {
		c.changeMeta(func(*gossip.NodeMeta) {})
	}
	c.vipAgent.Load().Wake()
	c.wakeComparison()
}

// wakeComparison makes a node with a fault compare itself with the others now.
func (c *Cluster) wakeComparison() {
	if c.comparesItself() {
		notify(c.factsChanged)
	}
}

func notify(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// deriveStatus sets the fields of this node's gossip metadata that follow from its state.
func (c *Cluster) deriveStatus(m *gossip.NodeMeta) {
	d := c.readiness.Decision()
	m.Ready = d.IsReady() && !m.Restarting
	m.Draining = d.State == readiness.Draining
	m.Faults = uint8(d.Faults)
	m.Refused = c.Raft().RejectionError() != nil
	m.Impairments = uint8(c.localImpairments())
	m.SharesLoadSince = c.sharesLoadSince.Load()
	m.HasBGPSession = c.opts.HasBGPSession != nil && c.opts.HasBGPSession()
}

// changeMeta changes this node's gossip metadata, which sendMeta then passes to the other nodes.
func (c *Cluster) changeMeta(change func(*gossip.NodeMeta)) {
	c.metaMu.Lock()
	defer c.metaMu.Unlock()
	meta := *c.selfMeta.Load()
	change(&meta)
	c.deriveStatus(&meta)
	if old := c.selfMeta.Swap(&meta); *old != meta {
		c.vipAgent.Load().Wake()
		notify(c.metaChanged)
	}
}

// sendMeta changes this node's gossip metadata, and waits up to limit for its broadcast.
func (c *Cluster) sendMeta(limit time.Duration, change func(*gossip.NodeMeta)) {
	c.sendMetaMu.Lock()
	defer c.sendMetaMu.Unlock()
	c.changeMeta(change)
	c.Gossip().SetMeta(*c.selfMeta.Load(), limit)
}

// sendMetaChanges passes the results of changeMeta to gossip until ctx is done.
func (c *Cluster) sendMetaChanges(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.metaChanged:
		}
		if !c.gossipStopped.Load() {
			c.sendMeta(0, func(*gossip.NodeMeta) {})
		}
	}
}

// AwaitReadinessBroadcast waits briefly until gossip has passed on the current decision. c may be nil.
func (c *Cluster) AwaitReadinessBroadcast() {
	if c != nil && c.Gossip() != nil && !c.gossipStopped.Load() {
		c.sendMeta(0, func(*gossip.NodeMeta) {})
		c.Gossip().AwaitMetaBroadcast(metaBroadcastTimeout)
	}
}
