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
)

// maxLag is how many log entries a node may lag and still count as alive.
const maxLag = 250

// runDuties runs the periodic checks of an instance, and the leader's tasks while this node is the leader.
func (c *Consensus) runDuties(ctx context.Context, i *instance) {
	tick := time.NewTicker(c.o.Timeouts.Tick)
	defer tick.Stop()
	health := &healthTracker{since: map[NodeID]liveness{}}
	c.leaderLogger.noLeaderSince = time.Time{} // the leader was unknowable while Raft was stopped
	for ctx.Err() == nil {
		changed := c.changed.wait()
		i.setElectionTimeout(c.checkDiskSpace(ctx, i))
		c.leaderLogger.logChanges(c)
		if i.isLeader() {
			health.update(c, i)
			c.runLeader(ctx, i, health)
		} else {
			clear(health.since)
		}
		c.dutiesDone.notify()
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// runLeader performs the leader's pending tasks until none is left or one fails. A failed task is retried on the next
// pass.
func (c *Consensus) runLeader(ctx context.Context, i *instance, health *healthTracker) {
	err := i.applyPriorTerms(ctx)
	i.failIfTransferStuck(err)
	if err != nil {
		return // no longer the leader
	}
	for ctx.Err() == nil && i.isLeader() {
		change := c.nextChange(ctx, i)
		var err error
		acted := change != nil
		if acted {
			err = i.commitChange(ctx, change)
		} else {
			acted, err = c.reconcileMembership(ctx, i, health)
		}
		if err != nil {
			c.o.Log.Debug(fmt.Sprintf("leader: %v", err))
		}
		if err != nil || !acted {
			return
		}
	}
}

// commitChange commits a change that the leader itself initiates.
func (i *instance) commitChange(ctx context.Context, change Change) error {
	entry, err := i.o.kinds.encode(&Command{Actor: "weir", Change: change})
	if err == nil {
		err = i.checkEntry(entry)
	}
	if err != nil {
		return err
	}
	r, err := i.propose(ctx, entry, nil)
	if err == nil && r.Code != Accepted {
		err = errors.New(r.Reason)
	}
	return err
}

// nextChange returns the next change that the leader should propose, or nil: a new epoch, the identity and first keys
// of a new cluster, a reset of log time, or a key rotation step.
func (c *Consensus) nextChange(ctx context.Context, i *instance) Change {
	s, alone := i.fsm.state(), c.o.Stream == nil
	if s.Cluster().Epoch < i.recoveryEpoch {
		return &RaiseEpoch{To: i.recoveryEpoch}
	}
	if i.recoveryEpoch != 0 {
		i.finishRecovery()
	}
	if s.Cluster().ID == "" && !alone {
		batch := Batch{&Form{Name: c.o.Cluster, ID: hex.EncodeToString(randomBytes(16))}}
		for kind := range ringCount {
			if ring := s.Ring(kind); len(ring) == 0 && kind.Rotation().Every > 0 {
				key := NewKey(ring)
				if kind == StickyRing && c.o.InitialStickyKey.Secret != nil {
					key = c.o.InitialStickyKey
				}
				batch = append(batch, &CreateKey{Ring: kind, ID: key.ID, Secret: key.Secret})
			}
		}
		return &batch
	}
	if setTime := (&SetTime{}); i.allSupport(setTime) && c.shouldResetLogTime(ctx, i) {
		return setTime
	}
	for kind := range ringCount {
		if alone && kind >= GossipRing {
			continue
		}
		ring := s.Ring(kind)
		if change := ring.NextChange(kind, c.o.now(), c.minAppliedIndex(), NewKey(ring)); change != nil && i.allSupport(change) {
			return change
		}
	}
	return nil
}

// NewKey returns a random key with an ID that r does not use.
func NewKey(r Ring) Key {
	id := uint16(1)
	for r.indexByID(id) >= 0 {
		id++
	}
	if n := len(r); n > 0 && r.indexByID(r[n-1].ID+1) < 0 {
		id = r[n-1].ID + 1 // reuse IDs as late as possible
	}
	return Key{ID: id, Secret: randomBytes(32)}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // crashes the process instead of failing
	return b
}

// minAppliedIndex returns the lowest applied index among the live nodes.
func (c *Consensus) minAppliedIndex() uint64 {
	index := c.applied.published()
	if c.o.AliveNodes == nil {
		return index
	}
	for id, at := range c.o.AliveNodes() {
		if id != c.o.ID {
			index = min(index, at)
		}
	}
	return index
}

// liveness records whether a node is alive, and since when.
type liveness struct {
	alive bool
	at    time.Time
}

// healthTracker is the leader's record of node liveness.
type healthTracker struct{ since map[NodeID]liveness }

// update records which nodes are alive now.
func (a *healthTracker) update(c *Consensus, i *instance) {
	if c.o.AliveNodes == nil {
		return
	}
	now, present, index := c.o.now(), c.o.AliveNodes(), i.fsm.state().Index()
	track := func(id NodeID) {
		applied, ok := present[id]
		alive := ok && applied+maxLag >= index || id == c.o.ID
		if was, known := a.since[id]; !known || was.alive != alive {
			a.since[id] = liveness{alive, now}
		}
	}
	for _, s := range i.servers() {
		track(s.id)
	}
	i.fsm.state().Nodes(func(id NodeID, n Node) {
		if !n.Removed {
			track(id)
		}
	})
}

// serverHealth returns the health of the servers, sorted by ID.
func (a *healthTracker) serverHealth(servers map[NodeID]server, leader NodeID, now time.Time) (list []ServerHealth) {
	for id, s := range servers {
		n := ServerHealth{ID: id, Voter: s.voter, Leader: id == leader}
		if was, tracked := a.since[id]; tracked { // otherwise it was added just now
			n.Alive, n.For = was.alive, now.Sub(was.at)
		}
		list = append(list, n)
	}
	slices.SortFunc(list, func(a, b ServerHealth) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// reconcileMembership takes one step to bring the Raft configuration in line with the node table. If they already
// match, it calls adjustVoters.
func (c *Consensus) reconcileMembership(ctx context.Context, i *instance, health *healthTracker) (acted bool, err error) {
	if c.o.Stream == nil {
		return false, nil
	}
	state, servers := i.fsm.state(), map[NodeID]server{}
	for _, s := range i.servers() {
		servers[s.id] = s
		n, ok := state.Node(s.id)
		switch {
		case !ok:
		case n.Removed && s.id == c.o.ID:
			return false, i.transferLeadership() // the next leader will remove this node
		case n.Removed:
			return true, i.removeServer(ctx, s.id)
		}
	}
	if next, due := nextAddrChange(state, i.servers()); due && state.Level() < levelClock {
		return true, i.addServer(ctx, next)
	}
	missing := server{}
	state.Nodes(func(id NodeID, n Node) {
		// Skip nodes that have not rejoined since a recovery: their logs may have diverged.
		if _, in := servers[id]; !in && !n.Removed && n.Epoch == state.Cluster().Epoch {
			missing = server{id: id, addr: n.Addr}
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

// adjustVoters promotes, demotes or removes one server, if needed. Servers that are not in the node table yet also
// count, since they are about to register.
func (c *Consensus) adjustVoters(ctx context.Context, i *instance, servers map[NodeID]server, health *healthTracker) (acted bool, err error) {
	if i.steppingDown.Load() > 0 {
		return false, nil
	}
	nodes := health.serverHealth(servers, c.o.ID, c.o.now())
	c.leaving.mark(nodes, i.fsm.state())
	step := NextVoterStep(nodes)
	_, announced := i.fsm.state().Node(step.ID)
	switch {
	case step.Kind == StepPromote:
		return true, i.addServer(ctx, server{step.ID, servers[step.ID].addr, true})
	case step.Kind == StepDemote:
		return true, i.reconfigure(ctx, func(timeout time.Duration) raft.IndexFuture {
			return i.raft.DemoteVoter(raft.ServerID(step.ID), 0, timeout)
		})
	case step.Kind == StepRemove && announced:
		return true, i.commitChange(ctx, &RemoveNode{ID: step.ID})
	case step.Kind == StepRemove:
		return true, i.removeServer(ctx, step.ID)
	}
	return false, nil
}

// addServer adds a server to the Raft configuration or updates it. A new server is never added as a voter, because it
// would count toward the quorum before it has the log.
func (i *instance) addServer(ctx context.Context, s server) error {
	return i.reconfigure(ctx, func(timeout time.Duration) raft.IndexFuture {
		if s.voter {
			return i.raft.AddVoter(raft.ServerID(s.id), raft.ServerAddress(s.addr), 0, timeout)
		}
		return i.raft.AddNonvoter(raft.ServerID(s.id), raft.ServerAddress(s.addr), 0, timeout)
	})
}

// reconfigure runs a Raft configuration change and waits for it.
func (i *instance) reconfigure(ctx context.Context, change func(timeout time.Duration) raft.IndexFuture) error {
	return i.futures.wait(ctx, func() error { return change(i.o.Timeouts.Write).Error() })
}

// removeServer removes a server from the Raft configuration.
func (i *instance) removeServer(ctx context.Context, id NodeID) error {
	err := i.reconfigure(ctx, func(timeout time.Duration) raft.IndexFuture {
		return i.raft.RemoveServer(raft.ServerID(id), 0, timeout)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errOutcomeUnknown, err)
	}
	return nil
}
