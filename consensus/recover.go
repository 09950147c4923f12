package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/tick"
)

// recoveryFileVersion is the highest version of recover.json that this binary reads. It writes version 1, which has no
// version field.
const recoveryFileVersion = 1

// staleLeaderHeartbeats bounds how long a node names a leader that has lost its quorum, as a multiple of Timeouts.Heartbeat. The leader
// steps down within one, and a follower notices within three more.
const staleLeaderHeartbeats = 4

// recoveryRecord is the content of recover.json, which exists while a forced recovery is in progress.
type recoveryRecord struct {
	Epoch uint32 `json:"epoch"` // the cluster's new epoch
}

func (o *Options) recoveryPath() string { return filepath.Join(o.Dir, recoveryFile) }

// Recover restores a lost quorum by making this node the only voter, with its current data. The operator
// must supply the cluster ID. Surviving nodes quarantine their logs and rejoin as new members, so entries that only
// they had are lost. That includes what they commit until they learn of the recovery. Recover returns once the request
// is on disk. It refuses if this node or one that it reaches has a leader, unless another node was recovered separately.
func (c *Consensus) Recover(cluster string) error {
	c.fence.changeMu.Lock()
	defer c.fence.changeMu.Unlock()
	own := c.clusterIdentity()
	e, why := c.engine()
	switch {
	case e == nil && isPermanentError(why):
		return fmt.Errorf("recover cluster: %w", why)
	case c.opts.isStandalone() || c.opts.Dir == "":
		return errors.New("recover cluster: this node is standalone or has no data directory")
	case own.ID == "" || cluster != own.ID:
		return fmt.Errorf("recover cluster: %q is not the ID of this node's cluster", cluster)
	}
	if err := c.checkRecoveryIsNeeded(); err != nil {
		return fmt.Errorf("recover cluster: %w", err)
	}
	next := logEpoch{ClusterID: own.ID, Number: c.latestEpoch().Number + 1, RecoveredBy: c.opts.ID}
	if err := c.opts.saveRecovery(recoveryRecord{Epoch: next.Number}); err != nil {
		return fmt.Errorf("recover cluster: %w", err)
	}
	c.opts.Log.Warn(fmt.Sprintf("cluster: forcing recovery of cluster %s with this node as the only voter", cluster))
	c.raiseLatestEpoch(next)
	return nil
}

// checkRecoveryIsNeeded returns an error if the cluster has a quorum. It asks the other nodes, because the fault may be this node's own.
func (c *Consensus) checkRecoveryIsNeeded() error {
	if _, isSplit := c.findSeparateRecovery(); isSplit {
		return nil
	}
	deadline := time.Now().Add(staleLeaderHeartbeats * c.opts.Timeouts.Heartbeat)
	for {
		hellos := c.collectVoterHellos(c.ctx)
		if id, _ := c.Leader(); id != "" {
			return fmt.Errorf("not needed, the cluster has a quorum (leader %s)", id)
		}
		i := slices.IndexFunc(hellos, func(h helloMessage) bool { return h.Leader != "" })
		switch {
		case i < 0:
			return c.ctx.Err()
		case time.Now().After(deadline):
			return fmt.Errorf(`not needed, the cluster has a quorum without this node; run "weir status" on %s`, hellos[i].Name)
		}
		if !tick.Await(c.ctx, c.helloInterval()) {
			return c.ctx.Err()
		}
	}
}

// saveRecovery writes recover.json. A write that hangs cannot be canceled, and must not start a recovery when the disk returns. The file
// therefore gets its name only if the write has ended in time.
func (o *Options) saveRecovery(r recoveryRecord) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	staged := o.recoveryPath() + ".new"
	write := func() error { return durable.WriteFile(o.Host, staged, text, 0o600) }
	if err := durable.Run(o.Tasks, "forced recovery", o.Timeouts.DiskOperation, write); err != nil {
		return err
	}
	return durable.Rename(o.Host, staged, o.recoveryPath())
}

// clusterIdentity returns this node's cluster identity. It falls back to the Raft log if the node stopped before the
// entry that formed the cluster was applied.
func (c *Consensus) clusterIdentity() state.Cluster {
	own := c.State().Cluster()
	e, _ := c.engine()
	if own.ID == "" {
		if i, ok := e.(*raftInstance); ok {
			return i.clusterIdentityFromLog
		}
	}
	return own
}

// findClusterInLog searches a log for the command that formed its cluster.
func findClusterInLog(s raft.LogStore) (c state.Cluster) {
	first, _ := s.FirstIndex() // ignore errors: hashicorp/raft reads the same log and reports them
	last, _ := s.LastIndex()
	for at := first; at <= last && c.ID == ""; at++ {
		var entry raft.Log
		if s.GetLog(at, &entry) != nil || entry.Type != raft.LogCommand {
			continue
		}
		if cmd, err := state.Decode(entry.Data); err == nil {
			next, _ := (&state.State{}).Apply(cmd, 1, entry.AppendedAt)
			c = next.Cluster()
		}
	}
	return c
}

// pendingRecoveryEpoch returns the cluster epoch that a forced recovery in progress will set, or 0 if there is none.
func (o *Options) pendingRecoveryEpoch() (uint32, error) {
	if o.Dir == "" {
		return 0, nil
	}
	var r recoveryRecord
	if err := durable.ReadVersionedJSON(o.Host, o.recoveryPath(), recoveryFileVersion, &r); err != nil {
		return 0, fmt.Errorf("%s: %w", o.recoveryPath(), err)
	}
	return r.Epoch, nil
}

// recoverLog makes this node the only voter, using its Raft log if it has one and otherwise its last known good state.
// It acts only during a forced recovery from lost quorum, or when a standalone node has lost its log.
func (i *raftInstance) recoverLog(conf *raft.Config, snapshots raft.SnapshotStore, lastGood *state.State) (err error) {
	i.recoveryEpoch, err = i.opts.pendingRecoveryEpoch()
	if err != nil {
		return err
	}
	self := voterConfiguration([]raftServer{{id: i.opts.ID, addr: i.opts.raftServerAddr()}})
	lost := !i.hadRaftState && lastGood.Index() > 0
	switch {
	case i.recoveryEpoch > lastGood.Cluster().Epoch && i.hadRaftState:
		return raft.RecoverCluster(conf, i.opts.newFSM(i.fail), i.store, i.store, snapshots, i.trans, self)
	case lost && (i.recoveryEpoch > lastGood.Cluster().Epoch || i.opts.isStandalone()):
		i.hadRaftState = true
		return i.saveStateAsSnapshot(snapshots, self, lastGood)
	}
	return nil
}

// saveStateAsSnapshot stores s as a Raft snapshot.
func (i *raftInstance) saveStateAsSnapshot(snapshots raft.SnapshotStore, self raft.Configuration, s *state.State) error {
	sink, err := snapshots.Create(1, s.Index(), 1, self, 1, i.trans)
	if err != nil {
		return err
	}
	return fsmSnapshot{s, i.opts.Tasks}.Persist(sink)
}

// finishRecovery archives recover.json under a timestamped name once the forced recovery is committed.
func (i *raftInstance) finishRecovery() {
	i.recoveryEpoch = 0
	to := i.opts.recoveryPath() + "." + time.Now().UTC().Format("20060102T150405")
	if err := durable.Rename(i.opts.Host, i.opts.recoveryPath(), to); err != nil {
		i.opts.Log.Warn(fmt.Sprintf("cluster: cannot archive the recovery file: %v", err))
	}
}
