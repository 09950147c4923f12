package consensus

import (
	"errors"

	"github.com/hashicorp/raft"
)

// gapFreeLogStore keeps the Raft log free of index gaps. After installing a snapshot, hashicorp/raft appends the next
// entry without removing the older ones, which leaves a gap. Those entries are useless, and after a downgrade, weir's
// first release would treat the gap as corruption.
type gapFreeLogStore struct{ closableStore }

// StoreLog implements raft.LogStore.
func (s gapFreeLogStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. If the entries do not follow the last one, it empties the log first.
func (s gapFreeLogStore) StoreLogs(logs []*raft.Log) error {
	last, err := s.LastIndex()
	if err == nil && last != 0 && len(logs) > 0 && logs[0].Index > last+1 {
		err = s.DeleteRange(0, last)
	}
	if err != nil {
		return err
	}
	return s.closableStore.StoreLogs(logs)
}

// deleteEntriesBeforeGap deletes the Raft log entries that precede an index gap left by an earlier weir version. CheckStore has
// verified that a snapshot covers them.
func (s gapFreeLogStore) deleteEntriesBeforeGap() error {
	first, firstErr := s.FirstIndex()
	last, err := s.LastIndex()
	err = errors.Join(firstErr, err)
	for i := last; err == nil && i > first; i-- {
		err = s.GetLog(i, new(raft.Log))
		if errors.Is(err, raft.ErrLogNotFound) {
			return s.DeleteRange(first, i)
		}
	}
	return err
}
