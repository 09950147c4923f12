package purge

import (
	"context"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
)

// stateFile, in the data directory, holds a savedState.
const stateFile = "purges.json"

// savedState is what a node remembers across restarts.
type savedState struct {
	Applied  logPosition `json:"applied"`            // the last purge log entry that this node has applied
	Outbox   []batch     `json:"outbox,omitempty"`   // batches that another node did not confirm, waiting to be committed to the purge log
	Deferred []Purge     `json:"deferred,omitempty"` // purges that this node has yet to apply
}

// loadStateFile reads purges.json from the data directory. If that file is missing, the node applies the whole purge
// log.
func (s *Service) loadStateFile() {
	saved, err := s.file.Load()
	if err != nil {
		s.opts.Log.Logf(errorlog.Warn, 0, "cache purge: cannot read %q: %v; pending purges saved in this file will not be sent to the other nodes",
			s.file.Path(), err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.persistentState = saved
}

// changeState changes the saved state with f, in memory. runLogSyncLoop or the next updateStateFile writes it.
func (s *Service) changeState(f func(*savedState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.persistentState)
	s.unsaved = true
}

// updateStateFile changes the saved state with f and writes the state file.
func (s *Service) updateStateFile(f func(*savedState)) {
	s.changeState(f)
	s.saveState()
}

const (
	// diskTimeout is how long a purge waits for a disk that may hang.
	diskTimeout = 3 * time.Second
	// exitDiskTimeout is how long a shutdown or an upgrade waits for it. The unsaved purges are then lost.
	exitDiskTimeout = 10 * time.Second
)

// saveState writes the state file if it is outdated, and logs a failure.
func (s *Service) saveState() {
	s.passStateToFile()
	s.warnOnce(warnSaveFailed, "cannot save pending purges, retrying", s.file.Flush(diskTimeout))
}

func (s *Service) saveStateBeforeExit() {
	s.passStateToFile()
	s.warnOnce(warnSaveFailed, "cannot save pending purges", s.file.Flush(exitDiskTimeout))
}

// passStateToFile is separate from changeState, so that a batch of changes is encoded only once.
func (s *Service) passStateToFile() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsaved {
		s.file.Set(s.persistentState)
		s.unsaved = false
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
