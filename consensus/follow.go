package consensus

import (
	"context"
	"errors"
	"time"
)

// A node follows the log if it can reach the leader in the way that a write does, and has applied what the leader has. Heartbeats
// alone show neither, so each node asks the leader periodically.

// Both are multiples of Timeouts.Heartbeat.
const (
	followCheckInterval = 2
	// followTimeout is how long after the last successful check a node still counts as following. It outlasts an election.
	followTimeout = 6
)

// FollowsLog reports whether this node has the cluster's current state and can propose changes. A node that has just started is
// assumed to, unless Raft has failed.
func (c *Consensus) FollowsLog() bool {
	if c.hasStopped() {
		return false
	}
	return c.opts.isStandalone() || time.Since(*c.lastFollowed.Load()) < c.FollowTimeout()
}

// FollowTimeout returns for how long FollowsLog holds after the start, or after a successful check.
func (c *Consensus) FollowTimeout() time.Duration { return followTimeout * c.opts.Timeouts.Heartbeat }

// passedLastFollowCheck reports whether a leader of the cluster has responded as recently as the check interval allows.
func (c *Consensus) passedLastFollowCheck() bool {
	return !c.opts.isStandalone() && time.Since(*c.lastFollowed.Load()) < (followCheckInterval+1)*c.opts.Timeouts.Heartbeat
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
}

// checkFollowingLoop maintains the result of FollowsLog until c is closed.
func (c *Consensus) checkFollowingLoop() {
	for c.ctx.Err() == nil {
		changed := c.engineOrLeaderChanged.wait()
		delay := c.opts.Timeouts.Heartbeat / 2
		if c.isCaughtUpWithLeader() {
			c.markFollowing()
			delay = followCheckInterval * c.opts.Timeouts.Heartbeat
		}
		c.waitForLeaderChange(c.ctx, changed, delay)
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
	if r.Code == codeRefused { // the leader runs an older version, which responds but does not know the request
		return true
	}
	return err == nil && c.WaitIndex(ctx, r.Index) == nil
}
