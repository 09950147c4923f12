package consensus

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/tick"
)

// maxAliveNodeLogLag is how many Raft log entries a node may lag behind before the leader treats it as dead.
const maxAliveNodeLogLag = 250

// maintenanceLoop runs the periodic checks of a Raft instance and, while this node is the leader, runLeader.
func (c *Consensus) maintenanceLoop(ctx context.Context, i *raftInstance) {
	health := &livenessTracker{nodes: map[state.NodeID]nodeLiveness{}}
	c.leaderLogger.noLeaderSince = time.Time{} // restart the no-leader timer: time while Raft was stopped does not count
	for ctx.Err() == nil {
		changed := c.engineOrLeaderChanged.wait()
		hasSpace := c.checkDiskSpace(ctx, i)
		isFit := c.checkFitToLead(i)
		if c.opts.IsWitness(c.opts.ID) {
			isFit = true // with a longer timeout, it would keep following a dead leader, and refuse its vote to the only other voter
			c.passOnOnlyVote(i)
		}
		i.setElectionTimeout(hasSpace && isFit)
		c.leaderLogger.logChanges(c)
		if i.isLeader() {
			health.update(c, i)
			c.runLeader(ctx, i, health)
		} else {
			health.updateAsFollower(c, i)
		}
		c.forgetRemovedNodes(i, health)
		c.maintenancePassDone.notify()
		select {
		case <-changed:
		case <-tick.Next(c.opts.Timeouts.MaintenanceInterval):
		case <-ctx.Done():
		}
	}
}

// runLeader performs the leader's maintenance tasks, such as key rotation and membership changes, until none is left or
// one fails. A failed task is retried on the next call.
func (c *Consensus) runLeader(ctx context.Context, i *raftInstance, health *livenessTracker) {
	err := i.applyPriorTermEntries(ctx)
	i.failIfTransferStuck(err)
	if err != nil {
		return // this node is no longer the leader
	}
	for ctx.Err() == nil && i.isLeader() {
		change := c.nextMaintenanceProposal(ctx, i)
		var err error
		acted := change != nil
		if acted {
			err = i.commitChange(ctx, change)
		} else {
			acted, err = c.reconcileMembership(ctx, i, health)
		}
		if err != nil {
			c.opts.Log.Debug(fmt.Sprintf("cluster: leader task failed, will retry: %v", err))
		}
		if err != nil || !acted {
			return
		}
	}
}

// commitChange commits a change that the leader itself initiates.
func (i *raftInstance) commitChange(ctx context.Context, change state.Change) error {
	entry, err := i.opts.codec.Encode(&state.Command{Actor: "weir", Change: change})
	if err == nil {
		err = i.checkEntryFeatureLevel(entry)
	}
	if err != nil {
		return err
	}
	r, err := i.propose(ctx, entry, nil)
	if err == nil && r.Code != state.Accepted {
		err = errors.New(r.Reason)
	}
	return err
}

// nextMaintenanceProposal returns the next change that the leader should propose, or nil: a new cluster epoch after a
// forced recovery, the identity and first encryption keys of a new cluster, a reset of log timestamps that are in the
// future, or a key rotation step.
func (c *Consensus) nextMaintenanceProposal(ctx context.Context, i *raftInstance) state.Change {
	s := i.fsm.state()
	standalone := c.opts.isStandalone()
	if s.Cluster().Epoch < i.recoveryEpoch {
		return &state.RaiseRecoveryEpoch{To: i.recoveryEpoch}
	}
	if i.recoveryEpoch != 0 {
		i.finishRecovery()
	}
	if s.Cluster().ID == "" && !standalone {
		batch := state.Batch{&state.FormCluster{Name: c.opts.Cluster, ID: hex.EncodeToString(randomBytes(16))}}
		for kind := range state.NumKeyRings {
			if ring := s.KeyRing(kind); len(ring) == 0 && kind.RotationSchedule().Interval > 0 {
				key := NewKey(ring)
				if kind == state.StickyKeyRing && c.opts.InitialStickyKey.Secret != nil {
					key = c.opts.InitialStickyKey
				}
				batch = append(batch, &state.CreateKey{Ring: kind, ID: key.ID, Secret: key.Secret})
			}
		}
		return &batch
	}
	if setTime := (&state.ResetLogTime{}); i.allNodesSupport(setTime) && c.shouldResetLogTime(ctx, i) {
		return setTime
	}
	for kind := range state.NumKeyRings {
		if standalone && kind >= state.GossipKeyRing {
			continue
		}
		ring := s.KeyRing(kind)
		if change := ring.NextRotationStep(kind, c.opts.now(), c.keyDistributionIndex(kind), NewKey(ring)); change != nil && i.allNodesSupport(change) {
			return change
		}
	}
	return nil
}

// NewKey returns a random key with an ID that r does not use.
func NewKey(r state.KeyRing) state.Key {
	return state.Key{ID: r.NextID(), Secret: randomBytes(32)}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // rand.Read never returns an error
	return b
}

// nodeLiveness records whether a node is alive, and since when.
type nodeLiveness struct {
	alive     bool
	since     time.Time
	reachable bool // gossip considers the node alive, even if it does not follow the log
}

// livenessTracker is the leader's record of node liveness.
type livenessTracker struct {
	nodes     map[state.NodeID]nodeLiveness
	updatedAt time.Time
}

// maxLivenessGap is how long a livenessTracker stays valid without a leader, when no node can follow the log.
const maxLivenessGap = 5 * time.Second

// updateAsFollower keeps the record on a voter, so that the delays for moving a vote do not start again if it becomes the leader. The
// delay for a removal does: a follower may be the only node that does not reach another.
func (t *livenessTracker) updateAsFollower(c *Consensus, i *raftInstance) {
	now := c.opts.now()
	if now.Sub(t.updatedAt) > maxLivenessGap {
		clear(t.nodes)
	}
	if leader, _ := i.leader(); leader == "" || !i.isVoter(c.opts.ID) {
		return
	}
	t.update(c, i)
	earliest := now.Add(-deadVoterReplaceDelay)
	for id, n := range t.nodes {
		if n.since.Before(earliest) {
			n.since = earliest
			t.nodes[id] = n
		}
	}
}

// update records which nodes are alive now.
func (t *livenessTracker) update(c *Consensus, i *raftInstance) {
	now := c.opts.now()
	t.updatedAt = now
	present := c.opts.AliveNodeAppliedIndexes()
	notFollowing := c.opts.NodesNotFollowing()
	index := i.fsm.state().Index()
	track := func(id state.NodeID) {
		applied, reachable := present[id]
		follows := reachable && applied+maxAliveNodeLogLag >= index && !slices.Contains(notFollowing, id)
		alive := follows || id == c.opts.ID
		liveness, known := t.nodes[id]
		if !known || liveness.alive != alive {
			liveness = nodeLiveness{alive: alive, since: now}
		}
		if liveness.reachable && !reachable { // an impaired node that restarts has not been gone for long
			liveness.since = now
		}
		liveness.reachable = reachable
		t.nodes[id] = liveness
	}
	for _, s := range i.servers() {
		track(s.id)
	}
	i.fsm.state().EachNode(func(id state.NodeID, n state.Node) {
		if !n.Removed {
			track(id)
		}
	})
}

// list returns the health of the Raft servers, sorted by ID.
func (t *livenessTracker) list(servers map[state.NodeID]raftServer, leader state.NodeID, now time.Time) (list []raftServerHealth) {
	for id, s := range servers {
		n := raftServerHealth{ID: id, Voter: s.voter, Leader: id == leader}
		if was, tracked := t.nodes[id]; tracked { // a server that was only just added has no liveness record yet
			n.Alive = was.alive
			n.Reachable = was.reachable
			n.TimeSinceAliveChanged = now.Sub(was.since)
		}
		list = append(list, n)
	}
	slices.SortFunc(list, func(a, b raftServerHealth) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// reconcileMembership takes one step to bring the Raft configuration in line with the node table. If they already
// match, it calls adjustVoters.
func (c *Consensus) reconcileMembership(ctx context.Context, i *raftInstance, health *livenessTracker) (acted bool, err error) {
	if c.opts.isStandalone() {
		return false, nil
	}
	current := i.fsm.state()
	servers := map[state.NodeID]raftServer{}
	for _, s := range i.servers() {
		servers[s.id] = s
		n, ok := current.Node(s.id)
		switch {
		case !ok:
		case n.Removed && s.id == c.opts.ID:
			return false, i.transferLeadership() // the next leader will remove this node
		case n.Removed:
			return true, i.removeServer(ctx, s.id)
		}
	}
	if current.FeatureLevel() < state.FeatureLevelResetLogTime {
		if next, due := nextAddrChange(current, i.servers()); due {
			return true, i.addServer(ctx, next)
		}
	}
	missing := raftServer{}
	current.EachNode(func(id state.NodeID, n state.Node) {
		// Add missing nodes to Raft, except those that have not rejoined since a forced recovery: their logs may have
		// diverged.
		if _, in := servers[id]; !in && !n.Removed && n.Epoch == current.Cluster().Epoch {
			missing = raftServer{id: id, addr: n.Addr}
		}
	})
	if missing.id != "" {
		for _, s := range servers {
			if s.addr == missing.addr {
				missing.addr = string(missing.id)
			}
		}
		return true, i.addServer(ctx, missing)
	}
	return c.adjustVoters(ctx, i, servers, health)
}

// adjustVoters promotes, demotes or removes one Raft server, if needed. It also considers servers that are missing from
// the replicated node table, since they are about to register there.
func (c *Consensus) adjustVoters(ctx context.Context, i *raftInstance, servers map[state.NodeID]raftServer, health *livenessTracker) (acted bool, err error) {
	if i.stepDownsInProgress.Load() > 0 {
		return false, nil
	}
	nodes := health.list(servers, c.opts.ID, c.opts.now())
	c.leavingNodes.markLeaving(nodes, i.fsm.state())
	for at := range nodes {
		n := &nodes[at]
		n.Locality = c.opts.Locality(n.ID)
		n.Witness = c.opts.IsWitness(n.ID)
		departure := c.opts.Departure(n.ID)
		n.Stopped = departure.Stopped
		n.HasSuccessor = departure.HasSuccessor
		n.Leaving = n.Leaving || n.Stopped
	}
	postponeRemovalFromPair(nodes)
	step := i.confirmedMembershipStep(ctx, nodes, servers)
	if step.Kind == stepNone {
		if id := c.nextObsoleteMember(i.fsm.state()); id != "" && !servers[id].voter {
			step = membershipStep{stepRemove, id}
		}
	}
	_, announced := i.fsm.state().Node(step.NodeID)
	switch {
	case step.Kind == stepPromote:
		return true, i.addServer(ctx, raftServer{step.NodeID, servers[step.NodeID].addr, true})
	case step.Kind == stepDemote:
		return true, i.reconfigure(ctx, func(timeout time.Duration) raft.IndexFuture {
			return i.raft.DemoteVoter(raft.ServerID(step.NodeID), 0, timeout)
		})
	case step.Kind == stepRemove && announced:
		return true, i.commitChange(ctx, &state.RemoveNode{ID: step.NodeID})
	case step.Kind == stepRemove:
		return true, i.removeServer(ctx, step.NodeID)
	}
	return false, nil
}

// addServer adds a server to the Raft configuration or updates it. A new server is never added as a voter, because it
// would count toward the quorum before it has the log.
func (i *raftInstance) addServer(ctx context.Context, s raftServer) error {
	return i.reconfigure(ctx, func(timeout time.Duration) raft.IndexFuture {
		if s.voter {
			return i.raft.AddVoter(raft.ServerID(s.id), raft.ServerAddress(s.addr), 0, timeout)
		}
		return i.raft.AddNonvoter(raft.ServerID(s.id), raft.ServerAddress(s.addr), 0, timeout)
	})
}

// reconfigure runs a Raft configuration change and waits for it.
func (i *raftInstance) reconfigure(ctx context.Context, change func(timeout time.Duration) raft.IndexFuture) error {
	return i.futures.wait(ctx, func() error { return change(i.opts.Timeouts.Write).Error() })
}

// removeServer removes a server from the Raft configuration.
func (i *raftInstance) removeServer(ctx context.Context, id state.NodeID) error {
	err := i.reconfigure(ctx, func(timeout time.Duration) raft.IndexFuture {
		return i.raft.RemoveServer(raft.ServerID(id), 0, timeout)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errOutcomeUnknown, err)
	}
	return nil
}
