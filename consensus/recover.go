package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
)

// recoveryFileVersion is the highest version of recover.json that this binary reads. It writes version 1, which has no
// version field.
const recoveryFileVersion = 1

// recoveryRecord is the content of recover.json, which exists while a forced recovery is in progress.
type recoveryRecord struct {
	Epoch uint32 `json:"epoch"` // the cluster's new epoch
}

func (o *Options) recoveryPath() string { return filepath.Join(o.Dir, recoveryFile) }

// Recover restores a permanently lost quorum by making this node the only voter, with its current data. The operator
// must supply the cluster ID. Surviving nodes quarantine their logs and rejoin as new members, so entries that only
// they had are lost. That includes what they commit until they learn of the recovery. Recover returns once the request
// is on disk. It refuses if there is a leader, unless another node was recovered separately.
func (c *Consensus) Recover(cluster string) error {
	c.fence.changeMu.Lock()
	defer c.fence.changeMu.Unlock()
	_, isSplit := c.findSeparateRecovery()
	own := c.clusterIdentity()
	id, _ := c.Leader()
	e, why := c.engine()
	switch {
	case e == nil && isPermanentError(why):
		return fmt.Errorf("recover cluster: %w", why)
	case c.opts.isStandalone() || c.opts.Dir == "":
		return errors.New("recover cluster: this node is standalone or has no data directory")
	case own.ID == "" || cluster != own.ID:
		return fmt.Errorf("recover cluster: %q is not the ID of this node's cluster", cluster)
	case id != "" && !isSplit:
		return fmt.Errorf("recover cluster: not needed, the cluster has a quorum (leader %s)", id)
	}
	next := logEpoch{ClusterID: own.ID, Number: c.latestEpoch().Number + 1, RecoveredBy: c.opts.ID}
	text, err := json.Marshal(recoveryRecord{Epoch: next.Number})
	if err == nil {
		err = durable.WriteFile(c.opts.Host, c.opts.recoveryPath(), text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("recover cluster: %w", err)
	}
	c.opts.Log.Warn(fmt.Sprintf("cluster: forcing recovery of cluster %s with this node as the only voter", cluster))
	c.raiseLatestEpoch(next)
	return nil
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
