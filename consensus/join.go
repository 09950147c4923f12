package consensus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/tick"
)

// verifyLocalDataWithPeers checks, before the Raft log is opened, that what other nodes know about this node matches
// its local data. A node whose data was rolled back or whose log was lost could vote twice. Getting no response is not
// an error: the whole cluster may have restarted.
func (c *Consensus) verifyLocalDataWithPeers(lost bool) error {
	if n, _ := c.State().Node(c.opts.ID); n.Removed {
		return errNodeRemoved
	}
	if c.latestEpoch().RecoveredBy == c.opts.ID { // so that the hellos announce this node's recovery
		if err := c.enterLatestEpoch(); err != nil {
			return err
		}
	}
	list := c.collectHellos(c.ctx)
	if at := c.duplicateNodeAddr.Load(); at != nil {
		return copiedDataDirError(*at)
	}
	own := c.State().Cluster()
	if own.ID == "" && c.hasRaftLogFile() {
		// Skip the check: without a cluster ID, this node cannot determine which responding nodes are in its cluster.
		return c.enterLatestEpoch()
	}
	for _, h := range list {
		if h.ClusterID != "" { // observeEpoch cannot tell that a starting node has no log
			c.raiseLatestEpoch(h.epoch())
		}
	}
	list = slices.DeleteFunc(list, c.isFromOtherFork)
	for _, h := range list {
		if err := c.checkNotRemovedOrStale(h); err != nil {
			return err
		}
		if h.Refusal != "" {
			c.setJoinErr(c.joinRejectedError(h.Refusal))
		}
		lost = lost || (h.KnownBoot > 0 && !c.hasRaftLogFile())
	}
	if err := c.enterLatestEpoch(); err != nil {
		return err
	}
	c.markAdmissionChecked()
	if !lost {
		return nil
	}
	return c.requestReadmission(list)
}

// requestReadmission asks the leader to make this node, which has lost its Raft log, a non-voter. It retries until that
// succeeds or a forced recovery starts on this node.
func (c *Consensus) requestReadmission(list []helloMessage) error {
	c.setEngine(nil, errors.New("this node's Raft log is lost; waiting for the leader to readmit it"))
	for warned := false; ; warned = true {
		if err := c.enterLatestEpoch(); err != nil {
			return err
		}
		switch to, err := c.opts.pendingRecoveryEpoch(); {
		case err != nil:
			return err
		case to != 0:
			return c.clearLostLogMarker()
		}
		for _, h := range list {
			if err := c.checkNotRemovedOrStale(h); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.ctx, c.opts.Timeouts.Write)
			_, err := c.callNode(ctx, h.Addr, rpcRequest{Kind: rpcReadmit, Node: c.opts.ID})
			cancel()
			if err == nil {
				c.forceJoinRequest.Store(true)
				return c.clearLostLogMarker()
			}
		}
		if !warned {
			c.opts.Log.Warn("cluster: this node has lost its Raft log; waiting for a leader to replicate it again")
		}
		if !tick.Sleep(c.ctx, c.helloInterval()) {
			return errClosed
		}
		list = c.collectHellos(c.ctx)
	}
}

func (c *Consensus) hasRaftLogFile() bool {
	if c.opts.Dir == "" {
		return false
	}
	_, err := c.opts.Host.Stat(c.opts.storePath())
	return err == nil
}

func (c *Consensus) clearLostLogMarker() error {
	if err := c.opts.Host.Remove(c.opts.lostLogMarkerPath()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// checkNotRemovedOrStale returns an error if another node's hello response h shows that this node was removed from the
// cluster, or that its data directory was restored from an old copy.
func (c *Consensus) checkNotRemovedOrStale(h helloMessage) error {
	switch {
	case h.Removed:
		return errNodeRemoved
	case h.KnownBoot > c.opts.BootCount || (h.KnownBoot == c.opts.BootCount && h.KnownRun != c.opts.RunID):
		return fmt.Errorf("%w: its data directory was restored from an old copy (the cluster has already seen start number %d)", errNodeRejected, h.KnownBoot)
	}
	return nil
}

// readmitNodeWithLostLog removes a node that has lost its log from the Raft configuration, so that it rejoins as a new non-voter.
func (c *Consensus) readmitNodeWithLostLog(ctx context.Context, e commitEngine, id state.NodeID) error {
	i, ok := e.(*raftInstance)
	if !ok || id == c.opts.ID {
		return fmt.Errorf("%w: the leader cannot readmit itself", errNoLeader)
	}
	return i.removeServer(ctx, id)
}

// registerNodeLoop keeps this node registered: it records the current process start (boot count and run ID) in the
// replicated node table, and joins the cluster if the node is not a member yet.
func (c *Consensus) registerNodeLoop() {
	logged := ""
	for {
		newEpoch := c.fence.entered.wait()
		done, err := c.registerNode()
		if e, _ := c.engine(); e != nil { // update the join error only while Raft runs; otherwise no join request was sent
			c.setJoinErr(err)
		}
		if err != nil && err.Error() != logged && c.ctx.Err() == nil {
			logged = err.Error()
			c.opts.Log.Warn(logged)
		}
		delay := 5 * c.opts.Timeouts.Heartbeat // the join request succeeded or was not needed, so check seldom
		if !done {
			delay = c.helloInterval()
		}
		select {
		case <-newEpoch:
		case <-time.After(delay):
		case <-c.ctx.Done():
			return
		}
	}
}

// joinRejectedError returns the error for a join request that the cluster has rejected, or would reject.
func (c *Consensus) joinRejectedError(reason string) error {
	return fmt.Errorf("%w: %s. If this machine lost its data directory, run \"weir cluster remove %s\" on another node; "+
		"otherwise give this node a different name", errNodeRejected, reason, c.opts.Name)
}

// setJoinErr records why the cluster rejects this node. err is nil if the node was admitted or found no cluster.
func (c *Consensus) setJoinErr(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.joinErr = err
}

// joinRejection returns the reason why the cluster rejects this node or its new name, or nil.
func (c *Consensus) joinRejection() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !errors.Is(c.joinErr, errNodeRejected) {
		return nil
	}
	return c.joinErr
}

// registerNode sends a join request unless the replicated node table already records this node's latest start. It
// returns an error only for a persistent problem that needs an operator.
func (c *Consensus) registerNode() (done bool, err error) {
	if n, _ := c.State().Node(c.opts.ID); n.Removed {
		c.failRaftInstance(errNodeRemoved)
		return true, nil
	}
	if c.IsRegistered() && !c.forceJoinRequest.Load() {
		if id, _ := c.Leader(); id == "" {
			c.detectRejection()
		}
		return true, nil
	}
	entry, err := c.opts.codec.Encode(&state.Command{RequestID: NewRequestID(), Actor: c.opts.Name, Change: c.newJoinNodeChange()})
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.opts.Timeouts.Write)
	defer cancel()
	m := rpcRequest{Kind: rpcPropose, Entry: entry}
	if c.isWaitingForCluster() {
		return false, nil
	}
	if id, _ := c.Leader(); id != c.opts.ID {
		return c.requestJoin(ctx, m)
	}
	if c.State().Cluster().ID == "" {
		return false, nil // the cluster has no ID yet; registerNodeLoop retries soon
	}
	r, err := c.callLeaderOnce(ctx, m)
	if err == nil {
		c.forceJoinRequest.Store(false)
	}
	if err == nil && r.Result != nil && r.Result.Code != state.Accepted {
		return false, c.joinRejectedError(r.Result.Reason)
	}
	return err == nil, nil
}

// isWaitingForCluster reports whether joinOrBootstrap is looking for a cluster, and has found none yet.
func (c *Consensus) isWaitingForCluster() bool {
	return !c.isBootstrapped() && c.FoundClusterAddr() == ""
}

// requestJoin sends the join request m to another node, which forwards it to the leader.
func (c *Consensus) requestJoin(ctx context.Context, m rpcRequest) (done bool, err error) {
	if e, _ := c.engine(); e == nil {
		return false, nil
	}
	for _, h := range c.collectHellos(ctx) {
		if !c.canJoinVia(h.ID) || h.Cluster != c.opts.Cluster || !c.currentEpoch().matches(h.epoch()) {
			continue
		}
		if err := c.checkNotRemovedOrStale(h); err != nil {
			c.failRaftInstance(err)
			return false, nil
		}
		if h.Refusal != "" { // the hello response says that the join would be rejected; do not propose it, or such joins would fill the Raft log
			return false, c.joinRejectedError(h.Refusal)
		}
		if h.ClusterID == "" {
			continue
		}
		if r, err := c.callNode(ctx, h.Addr, m); err == nil && r.Result != nil {
			if r.Result.Code == state.DuplicateNode {
				c.failRaftInstance(copiedDataDirError(r.Result.Reason))
				return false, nil
			}
			c.forceJoinRequest.CompareAndSwap(true, r.Result.Code != state.Accepted)
			return r.Result.Code == state.Accepted, nil
		}
	}
	return false, nil
}

// canJoinVia reports whether this node may send its join request to id. A node that has a Raft log asks only members of
// its own cluster, because joining another one would fork the log.
func (c *Consensus) canJoinVia(id state.NodeID) bool {
	e, _ := c.engine()
	if e == nil {
		return false
	}
	servers := e.servers()
	_, known := c.State().Node(id)
	return known || len(servers) == 0 || slices.ContainsFunc(servers, func(s raftServer) bool { return s.id == id })
}

// newJoinNodeChange returns the change that registers this node in the node table.
func (c *Consensus) newJoinNodeChange() *state.JoinNode {
	return &state.JoinNode{
		ID:        c.opts.ID,
		Name:      c.opts.Name,
		PublicKey: c.opts.PublicKey,
		Addr:      c.opts.Addr,
		Boot:      c.opts.BootCount,
		Run:       c.opts.RunID,
		Level:     c.opts.codec.HighestFeatureLevel(),
	}
}

// IsRegistered reports whether this node has registered in the replicated node table since it last started, and since the
// last forced recovery.
func (c *Consensus) IsRegistered() bool {
	n, ok := c.State().Node(c.opts.ID)
	if !ok || n.Removed || n.Epoch < c.latestEpoch().Number {
		return false
	}
	sameRun := n.Boot == c.opts.BootCount && n.Run == c.opts.RunID
	sameIdentity := n.Addr == c.opts.Addr && n.Name == c.opts.Name
	return sameRun && sameIdentity && n.Level == c.opts.codec.HighestFeatureLevel()
}

// detectRejection asks other nodes, while there is no leader, whether the cluster has gone on without this node.
func (c *Consensus) detectRejection() {
	e, _ := c.engine()
	i, ok := e.(*raftInstance)
	if !ok {
		return
	}
	collect := c.collectHellos
	if i.isVoter(c.opts.ID) {
		collect = c.collectVoterHellos
	}
	for _, h := range collect(c.ctx) {
		if err := c.checkNotRemovedOrStale(h); err != nil {
			i.fail(err)
		}
	}
}

// failRaftInstance ends the running Raft instance, if any.
func (c *Consensus) failRaftInstance(err error) {
	e, _ := c.engine()
	if i, ok := e.(*raftInstance); ok {
		i.fail(err)
	}
}
