package consensus

import (
	"errors"
	"strconv"

	"github.com/weir-lb/weir/consensus/state"
)

// LocalCopy describes what a node has of the replicated data, for choosing the node on which to call Recover.
type LocalCopy struct {
	ClusterID string `json:"cluster_id"`
	Epoch     uint32 `json:"epoch"`
	Index     uint64 `json:"index"` // of the last log entry or, without a log, of the last known good state
	Term      uint64 `json:"term"`  // of the last log entry; 0 without a log

	Voters []state.NodeID `json:"voters"`
	// IsUnread means that the node has a log that it has not opened, so the other fields may say too little.
	IsUnread bool `json:"unread"`
}

// LocalCopy returns what this node has of the replicated data.
func (c *Consensus) LocalCopy() LocalCopy {
	own := c.clusterIdentity()
	local := LocalCopy{ClusterID: own.ID, Epoch: own.Epoch, Index: c.State().Index()}
	e, _ := c.engine()
	i, isRunning := e.(*raftInstance)
	if !isRunning {
		local.IsUnread = c.hasRaftLogFile()
		return local
	}
	if i.raft.LastIndex() == 0 {
		return local
	}
	local.Epoch = c.currentEpoch().Number
	local.Index = i.raft.LastIndex()
	local.Voters = i.voters()
	stats := i.raft.Stats()
	for _, key := range []string{"last_log_term", "last_snapshot_term"} {
		term, _ := strconv.ParseUint(stats[key], 10, 64) // they are always numbers
		local.Term = max(local.Term, term)
	}
	return local
}

// NeedsNewIdentity reports whether the cluster rejects this node's ID for good, and not only its name.
func (c *Consensus) NeedsNewIdentity() bool {
	e, reason := c.engine()
	return e == nil && errors.Is(reason, errNodeRejected)
}

// isInherited reports whether s may be the state of this node's former identity; see Options.RenewsIdentities. Two such nodes would
// refuse each other's names forever if they judged by it.
func (c *Consensus) isInherited(s *state.State) bool {
	_, isListed := s.Node(c.opts.ID)
	return c.opts.RenewsIdentities && !isListed
}
