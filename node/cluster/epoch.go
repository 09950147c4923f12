package cluster

import (
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/capability"
)

// checkEpoch returns an error if a forced recovery forbids exchanging replicated state with node id.
func (c *Cluster) checkEpoch(id string) error {
	if raft := c.Raft(); raft != nil {
		return raft.CheckEpoch(state.NodeID(id))
	}
	return nil
}

// isInOtherEpoch reports whether what node id gossips about the log refers to another log than this node's.
func (c *Cluster) isInOtherEpoch(id string) bool {
	raft := c.Raft()
	return raft != nil && raft.IsInOtherEpoch(state.NodeID(id))
}

// IsPartedByRecovery reports whether a forced recovery separates this node from node id. A node that has missed the recovery, and that
// no recovered node can connect to, learns of it only from gossip.
func (c *Cluster) IsPartedByRecovery(id string) bool {
	return c.isInOtherEpoch(id) || decodeVoterList(c.membershipRecord(id, keyVoters)).Epoch > c.State().Cluster().Epoch
}

// hasSupersededState reports whether a forced recovery has voided the node table, and with it the removals of nodes.
func (c *Cluster) hasSupersededState() bool {
	raft := c.Raft()
	return raft != nil && raft.HasSupersededState()
}

// IsRejoining reports whether this node has missed a forced recovery, and has yet to serve the state and the configuration that followed.
func (c *Cluster) IsRejoining() bool {
	raft := c.Raft()
	missed := raft.MissedEpoch()
	if missed <= c.rejoinedEpoch.Load() {
		return false
	}
	if !raft.FollowsLog() || c.versionState() != capability.VersionCommitted {
		return true
	}
	c.rejoinedEpoch.Store(missed)
	return false
}
