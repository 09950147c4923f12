package cluster

import (
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/capability"
)

// SetVersionSource sets the function that reports this node's version state, unless it is a witness. It must be called before Open.
func (c *Cluster) SetVersionSource(versionState func() capability.VersionState) {
	c.versionState = versionState
	if c.IsWitness() {
		c.versionState = func() capability.VersionState { return capability.VersionMissing }
	}
}

// RunsCommittedConfig reports whether this node's configuration is the one that the cluster has agreed on. Only then does the
// absence of an upstream, a zone or a host name mean that it was deleted.
func (c *Cluster) RunsCommittedConfig() bool {
	return c.versionState() == capability.VersionCommitted && c.SelfCapabilities().Has(capability.Current)
}

// IsChangingVersion reports whether this node's version state is capability.VersionChanging.
func (c *Cluster) IsChangingVersion() bool { return c.versionState() == capability.VersionChanging }

// LacksCurrentVersion reports whether this node runs a fallback instead of the shared configuration: it cannot load the current
// version, or has yet to join the cluster that has it.
func (c *Cluster) LacksCurrentVersion() bool {
	own := c.SelfCapabilities()
	return !own.Has(capability.RunsCurrentVersion) || (!own.Has(capability.Member) && c.startupResources.hasSharedConfig)
}

// impairable is the set of capabilities whose absence is sent in gossip.NodeMeta.Impairments. ServesClients is sent as
// gossip.NodeMeta.Ready.
const impairable = capability.Current | capability.CanStore

// localImpairments returns the capabilities in impairable that this node lacks now.
func (c *Cluster) localImpairments() (lacks capability.Set) {
	raft := c.Raft()
	if raft == nil {
		return impairable
	}
	if !raft.CanStore() {
		lacks |= capability.CanStore
	}
	if c.Config() == nil {
		return lacks
	}
	if !c.isInNodeTable(string(c.SelfID())) || raft.RejectionError() != nil {
		lacks |= capability.Member
	}
	if !raft.FollowsLog() {
		lacks |= capability.FollowsLog
	}
	if c.versionState() == capability.VersionMissing || (c.startupResources.hasSharedConfig && c.IsRejoining()) {
		lacks |= capability.RunsCurrentVersion
	}
	return lacks
}

func (c *Cluster) isInNodeTable(id string) bool {
	_, isMember := c.memberNamesByID()[id]
	return isMember
}

// SelfCapabilities returns what this node can do now.
func (c *Cluster) SelfCapabilities() capability.Set {
	has := impairable &^ c.localImpairments()
	if meta := c.selfMeta.Load(); meta == nil || meta.Ready {
		has |= capability.ServesClients
	}
	return has
}

// MemberCapabilities returns what a gossip member can do, according to its last report.
func (c *Cluster) MemberCapabilities(m gossip.Member) capability.Set {
	switch {
	case m.ID == string(c.SelfID()):
		return c.SelfCapabilities()
	case !m.Alive:
		return 0
	}
	has := impairable &^ capability.Set(m.Impairments)
	if c.isInNodeTable(m.ID) { // the log announces a new member sooner than gossip does
		has |= capability.Member
	}
	if c.isInOtherEpoch(m.ID) {
		has &^= capability.FollowsLog
	}
	if m.Refused {
		has &^= capability.Member | capability.FollowsLog
	}
	if m.Ready {
		has |= capability.ServesClients
	}
	return has
}

// Capabilities returns what the node with the given ID can do.
func (c *Cluster) Capabilities(id string) capability.Set {
	if id == string(c.SelfID()) {
		return c.SelfCapabilities()
	}
	if m, known := c.Member(id); known {
		return c.MemberCapabilities(m)
	}
	return 0
}

// NodesWith returns the IDs of the live nodes that have need, including this one.
func (c *Cluster) NodesWith(need capability.Set) (ids []string) {
	self := string(c.SelfID())
	for _, m := range c.Members() {
		if m.ID != self && m.Alive && c.MemberCapabilities(m).Has(need) {
			ids = append(ids, m.ID)
		}
	}
	if c.SelfCapabilities().Has(need) {
		ids = append(ids, self)
	}
	return ids
}

// canLead reports whether a node is fit to be the leader. It need not follow the log: without a leader no node does, and Raft
// itself checks that a candidate has every committed entry. A witness also yields to a node without the current version, which may need a
// rollout.
func (c *Cluster) canLead(id state.NodeID) bool {
	if c.IsWitness() {
		return !c.IsWitnessNode(string(id)) && c.Capabilities(string(id)).Has(capability.CanStore)
	}
	return c.Capabilities(string(id)).Has(capability.CanStore | capability.RunsCurrentVersion)
}

// nodesNotFollowing returns the live nodes that lack capability.FollowsLog.
func (c *Cluster) nodesNotFollowing() (ids []state.NodeID) {
	for _, m := range c.Members() {
		if m.Alive && !c.MemberCapabilities(m).Has(capability.FollowsLog) {
			ids = append(ids, state.NodeID(m.ID))
		}
	}
	return ids
}
