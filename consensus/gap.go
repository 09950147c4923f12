package consensus

import "github.com/hashicorp/raft"

// gapFreeLogStore keeps the Raft log free of index gaps. After installing a snapshot, hashicorp/raft appends the next
// entry without removing the older ones, which leaves a gap. Those entries are useless.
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
