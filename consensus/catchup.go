package consensus

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// hashicorp/raft is slow to bring a returning follower up to date. It backs off for up to 10 s after failed requests,
// and it sends entries only when a new one is appended or CommitTimeout expires. Meanwhile the follower would route
// requests by old state.

// maxAppendEntries is the maximum number of entries in one AppendEntries request.
const maxAppendEntries = 64

// retryAppend retries an AppendEntries request that failed with err until it is delivered, so that hashicorp/raft never
// backs off. It gives up when this node is no longer the leader of term, or the follower has left the configuration.
func (i *instance) retryAppend(to NodeID, term uint64, err error, send func() error) error {
	minDelay := i.o.Timeouts.Heartbeat / 10
	for delay := minDelay / 2; err != nil; err = send() {
		// A TCP connect that fails is cheap. A node that accepts and then closes costs a TLS handshake each time.
		if _, system := errors.AsType[syscall.Errno](err); system && errors.Is(err, errDial) {
			delay = minDelay
		} else {
			delay = min(2*delay, i.o.Timeouts.Heartbeat/2)
		}
		select {
		case <-time.After(delay):
		case <-i.layer.closed:
			return err
		}
		if !i.isLeader() || i.raft.CurrentTerm() != term || !slices.ContainsFunc(i.servers(), func(s server) bool { return s.id == to }) {
			return err
		}
	}
	wake(i.lagging) // the request predates the outage, so newer entries may be pending
	return nil
}

// resumeReplication appends an empty entry whenever a follower lags, until ctx ends. The library has no other way to
// trigger replication.
func (i *instance) resumeReplication(ctx context.Context) {
	for {
		select {
		case <-i.lagging:
		case <-ctx.Done():
			return
		}
		if i.isLeader() {
			// If this fails, leadership is changing, and the next leader starts replication itself.
			_ = i.futures.wait(ctx, func() error { return i.raft.Barrier(i.o.Timeouts.Write).Error() })
		}
	}
}

// maxReplay is the number of entries since the last snapshot from which a node takes one when it stops.
const maxReplay = 256

// snapshotBeforeStop saves the next process the replay of the log. That can take seconds on a busy cluster, during
// which the old process of an upgrade receives no changes.
func (i *instance) snapshotBeforeStop() {
	if i.o.Dir == "" || i.store.failed.Load() || i.entriesSinceSnapshot() < maxReplay {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), i.o.Timeouts.Heartbeat)
	defer cancel()
	_ = i.futures.wait(ctx, func() error { return i.raft.Snapshot().Error() }) // without it the log is replayed
}

func (i *instance) entriesSinceSnapshot() uint64 {
	snapshot, _ := strconv.ParseUint(i.raft.Stats()["last_snapshot_index"], 10, 64) // 0 without one
	return max(i.raft.AppliedIndex(), snapshot) - snapshot
}
