package consensus

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// A node follows the log if it can reach the leader in the way that a write does, and has applied what the leader has. Heartbeats
// alone show neither, so each node asks the leader periodically.

// Both are multiples of followUnit, which is Timeouts.Heartbeat in a small cluster.
const (
	followCheckInterval = 2
	// followTimeout is how long after the last successful check a node still counts as following. It outlasts an election.
	followTimeout = 6
)

// congestionTimeoutFactor multiplies followTimeout during congestion. An overloaded cluster loses its leader. If all nodes then announced that
// they do not follow the log, and later that they do, the announcements would keep it overloaded.
const congestionTimeoutFactor = 5

// FollowsLog reports whether this node has the cluster's current state and can propose changes. A node that has just started is
// assumed to, unless Raft has failed.
func (c *Consensus) FollowsLog() bool {
	if c.hasStopped() || c.HasSupersededState() || c.fence.followed.Load() < c.MissedEpoch() {
		return false
	}
	since := cmp.Or(c.lastExcused.Load(), c.lastFollowed.Load())
	return c.opts.isStandalone() || time.Since(*since) < c.FollowTimeout()
}

// FollowTimeout returns for how long FollowsLog holds after the start, or after a successful check.
func (c *Consensus) FollowTimeout() time.Duration { return followTimeout * c.followUnit() }

// nodesPerFollowUnit spaces the checks in a large cluster, so that the leader answers fewer than 25 a second.
const nodesPerFollowUnit = 48

// followUnit returns the unit of followCheckInterval and followTimeout.
func (c *Consensus) followUnit() time.Duration {
	return c.opts.Timeouts.Heartbeat * time.Duration(1+c.State().MemberCount()/nodesPerFollowUnit)
}

// passedLastFollowCheck reports whether a leader of the cluster has responded as recently as the check interval allows.
func (c *Consensus) passedLastFollowCheck() bool {
	return !c.opts.isStandalone() && time.Since(*c.lastFollowed.Load()) < (followCheckInterval+1)*c.followUnit()
}

// CanStore reports whether Raft has not failed on this node and has enough disk space to lead. It does not access the disk.
func (c *Consensus) CanStore() bool { return !c.hasStopped() && !c.lowOnDiskSpace.Load() }

// hasStopped reports whether Raft is not running for another reason than its first start.
func (c *Consensus) hasStopped() bool {
	e, reason := c.engine()
	return e == nil && !errors.Is(reason, errStarting)
}

func (c *Consensus) markFollowing() {
	now := time.Now()
	c.lastFollowed.Store(&now)
	c.lastExcused.Store(nil)
}

// excuseIfCongested prolongs FollowsLog after a failed check, within congestionTimeoutFactor.
func (c *Consensus) excuseIfCongested() {
	if c.FollowsLog() && time.Since(*c.lastFollowed.Load()) < (congestionTimeoutFactor-1)*c.FollowTimeout() && c.opts.IsCongested() {
		c.lastExcused.Store(new(time.Now()))
	}
}

// checkFollowingLoop maintains the result of FollowsLog until c is closed.
func (c *Consensus) checkFollowingLoop() {
	for c.ctx.Err() == nil {
		changed := c.engineOrLeaderChanged.wait()
		leader, _ := c.Leader()
		epoch := c.currentEpoch().Number
		if !c.isCaughtUpWithLeader() {
			c.excuseIfCongested()
			c.waitForLeaderChange(c.ctx, changed, c.opts.Timeouts.Heartbeat/2)
			continue
		}
		c.markFollowing()
		c.fence.followed.Store(epoch)
		c.waitWhileLeaderIs(leader, time.After(followCheckInterval*c.followUnit()))
	}
}

// waitWhileLeaderIs waits for due or another leader. It ignores changes of the node table, after which all nodes would call the leader.
func (c *Consensus) waitWhileLeaderIs(leader state.NodeID, due <-chan time.Time) {
	for {
		changed := c.engineOrLeaderChanged.wait()
		if current, _ := c.Leader(); current != leader {
			return
		}
		select {
		case <-changed:
		case <-due:
			return
		case <-c.ctx.Done():
			return
		}
	}
}

// isCaughtUpWithLeader asks the leader for its applied index and waits until this node has applied it too.
func (c *Consensus) isCaughtUpWithLeader() bool {
	if leader, _ := c.Leader(); leader == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.opts.Timeouts.Write)
	defer cancel()
	r, err := c.callLeaderOnce(ctx, rpcRequest{Kind: rpcAppliedIndex})
	return err == nil && c.waitLeaderIndex(ctx, r.Index) == nil
}
