package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/internal/durable"
)

// recoveryVersion is the highest version of recover.json that this binary reads. It writes version 1, which has no
// version field.
const recoveryVersion = 1

// recovery is the content of recover.json, which exists while a forced recovery is in progress.
type recovery struct {
	Epoch uint32 `json:"epoch"` // the cluster's new epoch
}

func (o *Options) recoveryPath() string { return filepath.Join(o.Dir, recoveryFile) }

// Recover restores a permanently lost quorum by making this node the only voter, with its current data. The operator
// must supply the cluster ID. Surviving nodes quarantine their logs and rejoin as new members, so entries that only
// they had are lost. Recover returns once the request is on disk.
func (c *Consensus) Recover(cluster string) error {
	own := c.cluster()
	id, _ := c.Leader()
	e, why := c.engine()
	switch {
	case e == nil && isPermanent(why):
		return fmt.Errorf("recover: %w", why)
	case c.o.Stream == nil || c.o.Dir == "":
		return errors.New("recover: the node is alone")
	case own.ID == "" || cluster != own.ID:
		return fmt.Errorf("recover: the id of the cluster is not %q", cluster)
	case id != "":
		return fmt.Errorf("recover: there is a quorum, and node %s leads", id)
	}
	text, err := json.Marshal(recovery{Epoch: own.Epoch + 1})
	if err == nil {
		err = durable.WriteFile(c.o.recoveryPath(), text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	c.o.Log.Warn(fmt.Sprintf("cluster: %s is recovered with this node as its only voter", cluster))
	c.fail(errRestart)
	return nil
}

// cluster returns this node's cluster identity, even if the node stopped before it learned that the entry was
// committed.
func (c *Consensus) cluster() Cluster {
	own := c.State().Cluster()
	if e, _ := c.engine(); own.ID == "" {
		if i, ok := e.(*instance); ok {
			return i.clusterFromLog
		}
	}
	return own
}

// clusterOf searches a log for the command that formed its cluster.
func clusterOf(s raft.LogStore) (c Cluster) {
	first, _ := s.FirstIndex() // hashicorp/raft will report any read error
	last, _ := s.LastIndex()
	for at := first; at <= last && c.ID == ""; at++ {
		var entry raft.Log
		if s.GetLog(at, &entry) != nil || entry.Type != raft.LogCommand {
			continue
		}
		if cmd, err := Decode(entry.Data); err == nil {
			next, _ := (&State{}).Apply(cmd, 1, entry.AppendedAt)
			c = next.Cluster()
		}
	}
	return c
}

// pendingRecoveryEpoch returns the epoch that a recovery in progress will set, or 0 if there is none.
func (o *Options) pendingRecoveryEpoch() (uint32, error) {
	if o.Dir == "" {
		return 0, nil
	}
	text, err := os.ReadFile(o.recoveryPath())
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	var r recovery
	if err == nil {
		err = durable.ReadJSON(text, recoveryVersion, &r)
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", o.recoveryPath(), err)
	}
	return r.Epoch, nil
}

// recoverLog makes this node the only voter, using its log if it has one and otherwise its last known good state. It
// acts only during a recovery, or when a standalone node has lost its log.
func (i *instance) recoverLog(conf *raft.Config, snapshots raft.SnapshotStore, lastGood *State) (err error) {
	if i.recoveryEpoch, err = i.o.pendingRecoveryEpoch(); err != nil {
		return err
	}
	self := voterConfiguration([]server{{id: i.o.ID, addr: i.o.address()}})
	lost := !i.hadState && lastGood.Index() > 0
	switch {
	case i.recoveryEpoch > lastGood.Cluster().Epoch && i.hadState:
		return raft.RecoverCluster(conf, newFSM(i.fail), i.store, i.store, snapshots, i.trans, self)
	case lost && (i.recoveryEpoch > lastGood.Cluster().Epoch || i.o.Stream == nil):
		i.hadState = true
		return i.seedSnapshot(snapshots, self, lastGood)
	}
	return nil
}

// seedSnapshot stores s as a Raft snapshot.
func (i *instance) seedSnapshot(snapshots raft.SnapshotStore, self raft.Configuration, s *State) error {
	sink, err := snapshots.Create(1, s.Index(), 1, self, 1, i.trans)
	if err != nil {
		return err
	}
	return fsmSnapshot{s}.Persist(sink)
}

// finishRecovery renames the recovery file once the new epoch is committed.
func (i *instance) finishRecovery() {
	i.recoveryEpoch = 0
	to := i.o.recoveryPath() + "." + time.Now().UTC().Format("20060102T150405")
	if err := durable.Rename(i.o.recoveryPath(), to); err != nil {
		i.o.Log.Warn(fmt.Sprintf("recover: %v", err))
	}
}
