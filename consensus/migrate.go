package consensus

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
)

// This file converts what earlier releases have stored. The rest of the package writes and knows only the present forms.

// deleteEntriesBeforeGap deletes the Raft log entries that precede an index gap, which a release without gapFreeLogStore has left.
// checkLog has verified that a snapshot covers them.
func deleteEntriesBeforeGap(log raft.LogStore) error {
	first, firstErr := log.FirstIndex()
	last, err := log.LastIndex()
	err = errors.Join(firstErr, err)
	for i := last; err == nil && i > first; i-- {
		err = log.GetLog(i, new(raft.Log))
		if errors.Is(err, raft.ErrLogNotFound) {
			return log.DeleteRange(first, i)
		}
	}
	return err
}

// readSeparateHardState reads the term and the vote of a store without keyHardState from the three keys of hashicorp/raft. In a new
// store they are zero.
func readSeparateHardState(store raft.StableStore) (h hardState, err error) {
	h.term, err = store.GetUint64([]byte(keyTerm))
	if err != nil && !isNotFound(err) {
		return h, err
	}
	h.voteTerm, err = store.GetUint64([]byte(keyVoteTerm))
	if err != nil && !isNotFound(err) {
		return h, err
	}
	h.votedFor, err = store.Get([]byte(keyVotedFor))
	if err != nil && !isNotFound(err) {
		return h, err
	}
	return h, nil
}

// addConfiguredLines completes a history entry that a release has saved without Note.Configured, when the Raft log is replayed. It
// reports whether it has changed the entry.
func addConfiguredLines(saved, replayed *state.HistoryEntry) bool {
	if saved.Configured != nil || replayed.Configured == nil {
		return false
	}
	saved.Configured = replayed.Configured
	return true
}
