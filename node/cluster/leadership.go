package cluster

import (
	"context"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/capability"
)

// A leader whose port accepts no connections keeps its quorum, because it sends heartbeats on connections that it opens itself.
// No other node can propose a change, though, and so none reports capability.FollowsLog.

const (
	// unreachableLeaderDelay is how long the other voters must fail to reach the leader before it steps down. After an election,
	// they report within that time that they follow the new leader.
	unreachableLeaderDelay = 2500 * time.Millisecond
	// unreachableLeaderRetryInterval limits the disruption if the fault lies with the other voters.
	unreachableLeaderRetryInterval = 30 * time.Second
)

// stepDownWhileUnreachable transfers leadership whenever no other voter can reach this leader, until ctx is done.
func (c *Cluster) stepDownWhileUnreachable(ctx context.Context) {
	var unreachable sustained.Condition
	due := tick.Next(statusInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-due:
		}
		due = tick.Next(statusInterval)
		if unreachable.Update(c.isUnreachableLeader()) < unreachableLeaderDelay {
			continue
		}
		c.log.Logf(errorlog.Warn, 0, "cluster: no other voter can connect to this leader at %s; transferring leadership", c.selfMeta.Load().Link)
		if _, err := c.Raft().TransferLeadership(ctx); err != nil && ctx.Err() == nil {
			c.log.Logf(errorlog.Warn, 0, "cluster: %v", err)
		}
		unreachable.Update(false)
		due = time.After(unreachableLeaderRetryInterval)
	}
}

// isUnreachableLeader reports whether this node is the leader, and other voters run Raft but none of them follows the log.
func (c *Cluster) isUnreachableLeader() bool {
	if !c.store.IsRaftLeader() {
		return false
	}
	status := c.Raft().Status()
	hasSuccessor := false
	for _, id := range status.Voters {
		if id == c.SelfID() {
			continue
		}
		has := c.Capabilities(string(id))
		if has.Has(capability.FollowsLog) {
			return false
		}
		hasSuccessor = hasSuccessor || has.Has(capability.Member|capability.CanStore)
	}
	return hasSuccessor && status.Role == consensus.RoleLeader
}
