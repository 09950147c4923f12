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
	"github.com/weir-lb/weir/internal/task"
)

// stateFile, in the data directory, holds a savedState.
const stateFile = "purges.json"

// savedState is what a node remembers across restarts.
type savedState struct {
	Version  int         `json:"version"`
	Applied  logPosition `json:"applied"`            // the last purge log entry that this node has applied
	Outbox   []batch     `json:"outbox,omitempty"`   // batches that another node did not confirm, waiting to be committed to the purge log
	Deferred []Purge     `json:"deferred,omitempty"` // purges that this node has yet to apply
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

// changeState changes the saved state with f, in memory. runLogSyncLoop or the next updateStateFile writes it.
func (s *Service) changeState(f func(*savedState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.persistentState)
	s.unsaved = !s.stateFileFromNewerVersion
}

// updateStateFile changes the saved state with f and writes the state file.
func (s *Service) updateStateFile(f func(*savedState)) {
	s.changeState(f)
	_ = s.saveState() // the error is logged, and runLogSyncLoop retries
}

// diskTimeout is how long a purge waits for a disk that may hang.
const diskTimeout = 3 * time.Second

var errDiskTimeout = errors.New("the disk does not respond")

// awaitDisk returns the result of f, or errDiskTimeout if f takes too long. f then continues in the background.
func awaitDisk(tasks *task.Supervisor, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- tasks.Run("cache purge", f) }()
	select {
	case err := <-done:
		return err
	case <-time.After(diskTimeout):
		return errDiskTimeout
	}
}

// saveState writes the state file if it is outdated, and logs a failure.
func (s *Service) saveState() error {
	err := errDiskTimeout
	select {
	case s.writeSlot <- struct{}{}:
		err = awaitDisk(s.opts.Tasks, s.writeStateFile)
	case <-time.After(diskTimeout):
	}
	s.warnOnce(warnSaveFailed, "cannot save pending purges, retrying", err)
	return err
}

// saveStateBeforeExit is saveState without a timeout: no write may be under way once the data directory is unlocked.
func (s *Service) saveStateBeforeExit() {
	s.writeSlot <- struct{}{}
	s.warnOnce(warnSaveFailed, "cannot save pending purges", s.writeStateFile())
}

// writeStateFile writes the state file if it is outdated, and releases s.writeSlot, which the caller has acquired.
func (s *Service) writeStateFile() error {
	defer func() { <-s.writeSlot }()
	text, err := s.takeUnsavedState()
	if text == nil {
		return err
	}
	err = durable.WriteFile(filepath.Join(s.opts.DataDir, stateFile), text, 0o600)
	if err != nil {
		s.changeState(func(*savedState) {})
	}
	return err
}

// takeUnsavedState marks the state as saved and returns its JSON, or nil if it has not changed.
func (s *Service) takeUnsavedState() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.unsaved {
		return nil, nil
	}
	s.unsaved = false
	s.persistentState.Version = formatVersion
	return json.Marshal(&s.persistentState)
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
		s.changeState(func(saved *savedState) {
			saved.Outbox = slices.DeleteFunc(saved.Outbox, func(b batch) bool { return committed[b.ID] })
		})
		notify(s.wakeCommitter)
	}
	if ctx.Err() == nil {
		s.warnOnce(warnCommitFailed, "some nodes have missed purges, and will apply them once the cluster can commit them", err)
	}
	return err
}
