package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
)

// A forced recovery forks the Raft log, so terms and indexes are comparable only within an epoch. A node changes its epoch only
// between two Raft instances, and before it has that epoch's state.

const (
	epochFile        = "epoch.json"
	epochFileVersion = 1
)

// logEpoch identifies one fork of a cluster's log. It is the content of epochFile.
type logEpoch struct {
	ClusterID string `json:"cluster_id"`
	Number    uint32 `json:"epoch"`
	// RecoveredBy distinguishes recoveries that have chosen the same number. Older binaries do not record it.
	RecoveredBy state.NodeID `json:"recovered_by,omitempty"`
}

// conflictsWith reports whether two nodes were recovered separately, so that neither epoch replaces the other.
func (e logEpoch) conflictsWith(other logEpoch) bool {
	bothKnown := e.RecoveredBy != "" && other.RecoveredBy != ""
	return bothKnown && e.Number == other.Number && e.RecoveredBy != other.RecoveredBy
}

func (e logEpoch) matches(other logEpoch) bool {
	return e.Number == other.Number && !e.conflictsWith(other)
}

func (h *helloMessage) epoch() logEpoch {
	return logEpoch{ClusterID: h.ClusterID, Number: h.Epoch, RecoveredBy: h.RecoveredBy}
}

// currentEpoch returns the epoch of this node's log.
func (c *Consensus) currentEpoch() logEpoch { return c.epochOrApplied(c.fence.current.Load()) }

// latestEpoch returns the highest epoch that this node knows of.
func (c *Consensus) latestEpoch() logEpoch { return c.epochOrApplied(c.fence.latest.Load()) }

// epochOrApplied returns e, unless it is nil or the applied state shows that it is outdated.
func (c *Consensus) epochOrApplied(e *logEpoch) logEpoch {
	own := c.State().Cluster()
	if e == nil || e.Number < own.Epoch || areDifferentClusters(own.ID, e.ClusterID) {
		return logEpoch{ClusterID: own.ID, Number: own.Epoch}
	}
	return *e
}

func areDifferentClusters(a, b string) bool { return a != "" && b != "" && a != b }

// HasSupersededState reports whether State precedes a recovery that this node knows of. The node still serves that state, but neither
// passes it on nor bases a change on it.
func (c *Consensus) HasSupersededState() bool {
	own := c.State().Cluster()
	return own.ID != "" && own.Epoch < c.latestEpoch().Number
}

// MissedEpoch returns the last epoch with which another node's recovery has superseded the state of this process, or 0.
func (c *Consensus) MissedEpoch() uint32 { return c.fence.missed.Load() }

func (c *Consensus) noteMissedEpoch() {
	if latest := c.latestEpoch(); c.HasSupersededState() && latest.RecoveredBy != c.opts.ID {
		c.fence.missed.Store(latest.Number)
	}
}

// raiseLatestEpoch records e, and stops Raft, if e is the highest epoch so far.
func (c *Consensus) raiseLatestEpoch(e logEpoch) {
	c.fence.mu.Lock()
	if e.Number > c.latestEpoch().Number {
		c.fence.latest.Store(&e)
		c.noteMissedEpoch()
	}
	c.fence.mu.Unlock()
	c.restartIfEpochEnded()
}

// restartIfEpochEnded stops a Raft instance of an earlier epoch, so that enterLatestEpoch runs.
func (c *Consensus) restartIfEpochEnded() {
	e, _ := c.engine()
	if i, ok := e.(*raftInstance); ok && c.currentEpoch().Number < c.latestEpoch().Number {
		i.fail(errRestart)
	}
}

// loadEpoch reads the epoch at startup, before this node talks to any other.
func (c *Consensus) loadEpoch() {
	isEmpty := c.State().Index() == 0 && !c.hasRaftLogFile()
	if c.opts.Dir == "" || isEmpty {
		return
	}
	var saved logEpoch
	path := filepath.Join(c.opts.Dir, epochFile)
	if err := durable.ReadVersionedJSON(c.opts.Host, path, epochFileVersion, &saved); err != nil {
		c.opts.Log.Warn(fmt.Sprintf("cluster: cannot read %s: %v; using the recovery epoch of the last known good state", path, err))
	} else {
		c.fence.current.Store(&saved)
		c.fence.latest.Store(&saved)
		c.noteMissedEpoch()
	}
	if pending, err := c.opts.pendingRecoveryEpoch(); err == nil { // recoverLog reports an error
		c.raiseLatestEpoch(logEpoch{ClusterID: c.State().Cluster().ID, Number: pending, RecoveredBy: c.opts.ID})
	}
}

// enterLatestEpoch makes the latest epoch the current one. It returns errMissedRecovery if the log must first be quarantined. Raft must
// not be running.
func (c *Consensus) enterLatestEpoch() error {
	c.fence.changeMu.Lock()
	defer c.fence.changeMu.Unlock()
	latest := c.latestEpoch()
	if latest.Number == c.currentEpoch().Number {
		return nil
	}
	if c.opts.Dir != "" {
		if err := c.saveEpoch(latest); err != nil {
			return err
		}
	}
	c.fence.current.Store(&latest)
	c.fence.entered.notify()
	return nil
}

func (c *Consensus) saveEpoch(e logEpoch) error {
	pending, err := c.opts.pendingRecoveryEpoch()
	if err != nil {
		return err
	}
	if isOwnRecovery := pending == e.Number && e.RecoveredBy == c.opts.ID; !isOwnRecovery {
		if err := c.opts.Host.Remove(c.opts.recoveryPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if c.hasRaftLogFile() && !c.stoppedWithEmptyLog {
			return errMissedRecovery
		}
	}
	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return durable.WriteFile(c.opts.Host, filepath.Join(c.opts.Dir, epochFile), text, 0o600)
}
