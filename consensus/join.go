package consensus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
)

// checkWithCluster queries the other nodes about this one before the log is opened, because a node whose data was
// rolled back or whose log was lost could vote twice. Getting no response is not an error: the whole cluster may have
// restarted.
func (c *Consensus) checkWithCluster(lost bool) error {
	if n, _ := c.State().Node(c.o.ID); n.Removed {
		return errRemoved
	}
	list := c.collectHellos(c.ctx)
	if at := c.duplicateAddr.Load(); at != nil {
		return copiedDataError(*at)
	}
	own := c.State().Cluster()
	if own.ID == "" && c.hasLog() {
		return nil // unknown which of them belong to this node's cluster
	}
	for _, h := range list {
		if err := c.checkOwnIdentity(h); err != nil {
			return err
		}
		if h.Refusal != "" {
			c.setJoinErr(joinRejectedError(h))
		}
		if c.hasLog() && h.ClusterID == own.ID && h.Epoch > own.Epoch {
			return errMissedRecovery
		}
		lost = lost || h.KnownBoot > 0 && !c.hasLog()
	}
	c.markStartupChecked()
	if !lost {
		return nil
	}
	return c.requestReadmission(list)
}

// requestReadmission asks the leader to revoke the vote of this node, which has lost its log. It retries until that
// succeeds or a forced recovery starts on this node.
func (c *Consensus) requestReadmission(list []hello) error {
	c.setEngine(nil, errors.New("the Raft log was lost, and no other node was found yet"))
	for warned := false; ; warned = true {
		if to, err := c.o.pendingRecoveryEpoch(); to != 0 || err != nil {
			return err
		}
		for _, h := range list {
			ctx, cancel := context.WithTimeout(c.ctx, c.o.Timeouts.Write)
			_, err := c.call(ctx, h.Addr, rpcRequest{Kind: rpcReadmit, Node: c.o.ID})
			cancel()
			if err == nil {
				c.mustRejoin.Store(true)
				return c.clearLostMarker()
			}
		}
		if !warned {
			c.o.Log.Warn("cluster: this node has lost its Raft log, and waits for a leader to send it")
		}
		if !c.sleep(c.ctx, c.pollInterval()) {
			return errClosed
		}
		list = c.collectHellos(c.ctx)
	}
}

func (c *Consensus) hasLog() bool {
	if c.o.Dir == "" {
		return false
	}
	_, err := os.Stat(c.o.storePath())
	return err == nil
}

func (c *Consensus) clearLostMarker() error {
	if err := os.Remove(c.o.lostMarkerPath()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// checkOwnIdentity returns an error if h shows that this node was removed or runs on stale data.
func (c *Consensus) checkOwnIdentity(h hello) error {
	switch {
	case h.Removed:
		return errRemoved
	case h.KnownBoot > c.o.Boot || h.KnownBoot == c.o.Boot && h.KnownRun != c.o.Run:
		return fmt.Errorf("%w: it started for the %d. time already: its data is an old copy", errRefused, h.KnownBoot)
	}
	return nil
}

// readmit removes a node that has lost its log from the Raft configuration, so that it rejoins as a new non-voter.
func (c *Consensus) readmit(ctx context.Context, e engine, id NodeID) error {
	i, ok := e.(*instance)
	if !ok || id == c.o.ID {
		return fmt.Errorf("%w: nobody else to admit", errNoLeader)
	}
	return i.removeServer(ctx, id)
}

// announceLoop registers this run of the node with the cluster, and joins the cluster if the node is not a member yet.
func (c *Consensus) announceLoop() {
	logged := ""
	for {
		done, err := c.announce()
		if e, _ := c.engine(); e != nil { // without an engine no request was sent
			c.setJoinErr(err)
		}
		if err != nil && err.Error() != logged && c.ctx.Err() == nil {
			logged = err.Error()
			c.o.Log.Warn(logged)
		}
		delay := c.pollInterval()
		if done { // or will be, once the entry is applied locally
			delay = 5 * c.o.Timeouts.Heartbeat
		}
		if !c.sleep(c.ctx, delay) {
			return
		}
	}
}

// joinRejectedError returns the error for a join that the sender of h would reject.
func joinRejectedError(h hello) error {
	return fmt.Errorf("%w: %s. If this is the same machine without its former data folder, say \"weir cluster remove\" with its name on another node; else give it another name", errRefused, h.Refusal)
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
	if !errors.Is(c.joinErr, errRefused) {
		return nil
	}
	return c.joinErr
}

// announce sends a join request unless the node table already has this run of the node. It returns an error only for a
// persistent problem that needs an operator.
func (c *Consensus) announce() (done bool, err error) {
	if n, _ := c.State().Node(c.o.ID); n.Removed {
		c.fail(errRemoved)
		return true, nil
	}
	if c.isRegistered() && !c.mustRejoin.Load() {
		if id, _ := c.Leader(); id == "" {
			c.checkEpoch()
		}
		return true, nil
	}
	entry, err := c.o.kinds.encode(&Command{Request: NewRequestID(), Actor: c.o.Name, Change: c.joinChange()})
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.o.Timeouts.Write)
	defer cancel()
	m := rpcRequest{Kind: rpcPropose, Entry: entry}
	if id, _ := c.Leader(); id != c.o.ID {
		return c.requestJoin(ctx, m)
	}
	if c.State().Cluster().ID == "" {
		return false, nil // retry soon: the cluster has no identity yet
	}
	r, err := c.callLeaderOnce(ctx, m)
	if err == nil && r.Result != nil && r.Result.Code != Accepted {
		return false, joinRejectedError(hello{Refusal: r.Result.Reason})
	}
	return err == nil, nil
}

// requestJoin sends m to another node, which forwards it to the leader.
func (c *Consensus) requestJoin(ctx context.Context, m rpcRequest) (done bool, err error) {
	for _, h := range c.collectHellos(ctx) {
		if !c.canJoinVia(h.ID) || h.Cluster != c.o.Cluster {
			continue
		}
		if err := c.checkOwnIdentity(h); err != nil {
			c.fail(err)
			return false, nil
		}
		if h.Refusal != "" { // checked up front, so that rejected joins do not fill the Raft log
			return false, joinRejectedError(h)
		}
		if h.ClusterID == "" {
			continue
		}
		if r, err := c.call(ctx, h.Addr, m); err == nil && r.Result != nil {
			if r.Result.Code == Copied {
				c.fail(copiedDataError(r.Result.Reason))
				return false, nil
			}
			c.mustRejoin.CompareAndSwap(true, r.Result.Code != Accepted)
			return r.Result.Code == Accepted, nil
		}
	}
	return false, nil
}

// canJoinVia reports whether this node may send its join request to id. A node with a log asks only members of that
// log, because joining another cluster would fork it.
func (c *Consensus) canJoinVia(id NodeID) bool {
	e, _ := c.engine()
	if e == nil {
		return false
	}
	servers := e.servers()
	_, known := c.State().Node(id)
	return known || len(servers) == 0 || slices.ContainsFunc(servers, func(s server) bool { return s.id == id })
}

// joinChange returns the change that registers this node in the node table.
func (c *Consensus) joinChange() *JoinNode {
	return &JoinNode{ID: c.o.ID, Name: c.o.Name, PublicKey: c.o.PublicKey, Addr: c.o.Addr, Boot: c.o.Boot, Run: c.o.Run, Level: c.o.kinds.maxLevel()}
}

// isRegistered reports whether the node table has this run of the node.
func (c *Consensus) isRegistered() bool {
	n, ok := c.State().Node(c.o.ID)
	return ok && n.Boot == c.o.Boot && n.Run == c.o.Run && n.Addr == c.o.Addr && n.Name == c.o.Name && n.Level == c.o.kinds.maxLevel() && !n.Removed
}

// checkEpoch detects, while there is no leader, that the cluster was recovered without this node.
func (c *Consensus) checkEpoch() {
	e, _ := c.engine()
	i, ok := e.(*instance)
	if !ok {
		return
	}
	for _, h := range c.collectHellos(c.ctx) {
		own := i.fsm.state().Cluster() // from the log, not from the last known good state
		id, _ := c.Leader()
		if err := c.checkOwnIdentity(h); err != nil {
			i.fail(err)
		} else if id == "" && h.Leader != "" && h.ClusterID == own.ID && h.Epoch > own.Epoch {
			i.fail(errMissedRecovery)
		}
	}
}

// fail ends the running Raft instance, if any.
func (c *Consensus) fail(err error) {
	e, _ := c.engine()
	if i, ok := e.(*instance); ok {
		i.fail(err)
	}
}
