package purge

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
)

// stateFile, in the data directory, holds a savedState.
const stateFile = "purges.json"

// savedState is what a node remembers across restarts.
type savedState struct {
	Version int         `json:"version"`
	Applied logPosition `json:"applied"`          // the last purge log entry that this node has applied
	Outbox  []batch     `json:"outbox,omitempty"` // batches that another node did not confirm, waiting to be committed to the purge log
}

// loadStateFile reads purges.json from the data directory. If that file is missing, the node applies the whole purge
// log.
func (s *Service) loadStateFile() {
	path := filepath.Join(s.opts.DataDir, stateFile)
	var saved savedState
	text, err := os.ReadFile(path)
	if err == nil {
		err = durable.DecodeVersionedJSON(text, formatVersion, &saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.opts.Log.Logf(errorlog.Warn, 0, "cache purge: cannot read %q: %v; pending purges saved in this file will not be sent to the other nodes", path, err)
		saved = savedState{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.persistentState = saved
	s.stateFileFromNewerVersion = errors.Is(err, durable.ErrNewerFormat)
}

// updateStateFile changes the saved state with f and writes the state file.
func (s *Service) updateStateFile(f func(*savedState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.persistentState)
	if s.stateFileFromNewerVersion {
		return
	}
	s.persistentState.Version = formatVersion
	text, err := json.Marshal(&s.persistentState)
	if err == nil {
		err = durable.WriteFile(filepath.Join(s.opts.DataDir, stateFile), text, 0o600)
	}
	if err != nil {
		s.opts.Log.Logf(errorlog.Error, 0, "cache purge: cannot save pending purges: %v", err)
	}
}

// addToOutbox saves purge batches that some node has missed to disk, and schedules their commit to the replicated purge
// log.
func (s *Service) addToOutbox(batches []batch) {
	if len(batches) == 0 {
		return
	}
	s.updateStateFile(func(saved *savedState) {
		saved.Outbox = append(saved.Outbox, batches...)
		if totalSize(saved.Outbox) > maxPendingPurgeBytes {
			s.opts.Log.Logf(errorlog.Warn, 0, "cache purge: too many purges are pending; the nodes that missed them will purge the whole zone instead")
			saved.Outbox = []batch{collapseToZonePurges(saved.Outbox)}
		}
	})
	notify(s.wakeCommitter)
}

// commitTimeout bounds the commit of one batch to the replicated purge log.
const commitTimeout = 5 * time.Second

// flushOutbox commits to the purge log the batches that some node has missed. It stops at the first error.
func (s *Service) flushOutbox(ctx context.Context) (err error) {
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	s.mu.Lock()
	pending := slices.Clone(s.persistentState.Outbox)
	s.mu.Unlock()
	committed := map[string]bool{}
	for i := 0; i < len(pending) && err == nil; i++ {
		limit, cancel := context.WithTimeout(ctx, commitTimeout)
		err = s.appendToLog(limit, &pending[i])
		if err == nil {
			committed[pending[i].ID] = true
		}
		cancel()
	}
	if len(committed) > 0 {
		s.updateStateFile(func(saved *savedState) {
			saved.Outbox = slices.DeleteFunc(saved.Outbox, func(b batch) bool { return committed[b.ID] })
		})
	}
	if ctx.Err() == nil {
		s.warnOnce(warnCommitFailed, "some nodes have missed purges, and will apply them once the cluster can commit them", err)
	}
	return err
}
