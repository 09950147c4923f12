package consensus

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/retry"
)

// hashicorp/raft is slow to bring a returning follower up to date. It backs off for up to 10 s after failed requests,
// and it sends entries only when a new one is appended or CommitTimeout expires. Meanwhile the follower would route
// requests by old state.

// maxAppendEntries is the maximum number of entries in one AppendEntries request.
const maxAppendEntries = 64

// retryAppend retries an AppendEntries request that failed with err until it is delivered, so that hashicorp/raft never
// backs off. It gives up when this node is no longer the leader in the given term, or the follower has left the Raft
// configuration.
func (i *raftInstance) retryAppend(to state.NodeID, term uint64, err error, send func() error) error {
	backoff := retry.Backoff{Min: i.opts.Timeouts.Heartbeat / 10, Max: i.opts.Timeouts.Heartbeat / 2}
	for delay := time.Duration(0); err != nil; err = send() {
		// Retry quickly after a failed TCP connect, which is cheap. Otherwise back off: a node that accepts and then
		// closes costs a TLS handshake each time.
		if _, system := errors.AsType[syscall.Errno](err); system && errors.Is(err, errDial) {
			delay = backoff.Min
		} else {
			delay = backoff.Next(delay)
		}
		select {
		case <-time.After(delay):
		case <-i.streamLayer.closed:
			return err
		}
		if !i.isLeader() || i.raft.CurrentTerm() != term || !slices.ContainsFunc(i.servers(), func(s raftServer) bool { return s.id == to }) {
			return err
		}
	}
	signalNonBlocking(i.followerLagging) // trigger replication: entries may have been appended while this request was being retried
	return nil
}

// triggerReplicationLoop appends an empty entry whenever a follower lags, until ctx ends. hashicorp/raft has no other way to
// trigger replication.
func (i *raftInstance) triggerReplicationLoop(ctx context.Context) {
	for {
		select {
		case <-i.followerLagging:
		case <-ctx.Done():
			return
		}
		if i.isLeader() {
			// If this fails, leadership is changing, and the next leader starts replication itself.
			_ = i.futures.wait(ctx, func() error { return i.raft.Barrier(i.opts.Timeouts.Write).Error() })
		}
	}
}

// minEntriesForStopSnapshot is the number of log entries since the last snapshot at which a stopping node takes a new
// snapshot.
const minEntriesForStopSnapshot = 256

// snapshotBeforeStop takes a Raft snapshot so that the next start does not have to replay the log. Replay can take
// seconds on a busy cluster, and during a binary upgrade the old process, which still serves clients, receives no
// changes in that time.
func (i *raftInstance) snapshotBeforeStop() {
	if i.opts.Dir == "" || i.store.failed.Load() || i.entriesSinceSnapshot() < minEntriesForStopSnapshot {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), i.opts.Timeouts.Heartbeat)
	defer cancel()
	_ = i.futures.wait(ctx, func() error { return i.raft.Snapshot().Error() }) // if the snapshot fails, the next start replays the log
}

func (i *raftInstance) entriesSinceSnapshot() uint64 {
	snapshot, _ := strconv.ParseUint(i.raft.Stats()["last_snapshot_index"], 10, 64) // 0 if there is no snapshot
	return max(i.raft.AppliedIndex(), snapshot) - snapshot
}
