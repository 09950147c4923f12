package monitor

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"io"
	"maps"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
)

// Handover implements admin.HandoverSource.
func (svc *Service) Handover() admin.Handover {
	load := func(state []byte) error {
		if err := svc.LoadHistory(bytes.NewReader(state)); err != nil {
			return fmt.Errorf("failed to read the old process's history of statistics and events, which is lost: %w", err)
		}
		return nil
	}
	return admin.Handover{Kind: admin.HistoryHandoverKind, Save: svc.SaveHistory, Load: load, Committed: svc.UpgradeCommitted}
}

// savedHistory is the statistics and event history that the old process sends to the new one in an upgrade. The field
// names are part of its format (docs/internals/formats.md).
type savedHistory struct {
	History history.Snapshot
	Tracker problemTracker
	NodeID  string // without a data directory, each process has another one
	Archive []history.Excerpt

	ServerErrors history.Snapshot
	Logged       problemLog
}

// SaveHistory writes the statistics and event history for the new process of a binary upgrade.
func (svc *Service) SaveHistory(w io.Writer) error {
	m := &svc.observer
	m.mu.Lock()
	saved := savedHistory{
		History: svc.history.Save(),
		Tracker: problemTracker{maps.Clone(m.problemTracker.Problems), maps.Clone(m.problemTracker.States)},
		NodeID:  string(svc.cluster.SelfID()),
		Archive: svc.archive.All(),

		ServerErrors: svc.serverErrors.Save(),
		Logged:       maps.Clone(m.logged),
	}
	m.mu.Unlock()
	return gob.NewEncoder(w).Encode(&saved)
}

// LoadHistory reads the output of SaveHistory. It must be called before the cluster is open, and be followed by
// UpgradeCommitted.
func (svc *Service) LoadHistory(r io.Reader) error {
	svc.archiver.provisional.Store(true)
	var saved savedHistory
	if err := gob.NewDecoder(r).Decode(&saved); err != nil {
		return err
	}
	svc.history.Load(&saved.History)
	svc.observer.problemTracker = saved.Tracker
	svc.serverErrors.Load(&saved.ServerErrors)
	maps.Copy(svc.observer.logged, saved.Logged)
	for _, x := range saved.Archive {
		if x.Origin.ID == saved.NodeID {
			x.Origin.ID = string(svc.cluster.SelfID())
		}
		svc.archive.Merge(x)
	}
	return nil
}
