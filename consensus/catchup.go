package consensus

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"
)

// hashicorp/raft is slow to bring a returning follower up to date. It backs off for up to 10 s after failed requests,
// and it sends entries only when a new one is appended or CommitTimeout expires. Meanwhile the follower would route
// requests by old state.

// maxAppendEntries is how many entries one request carries at most.
const maxAppendEntries = 64

// retryAppend repeats an AppendEntries request that failed with err until it is delivered, so that the library never
// backs off. It gives up when this node no longer leads in term, or the follower has left the configuration.
func (i *instance) retryAppend(to NodeID, term uint64, err error, send func() error) error {
	shortest := i.o.Timeouts.Heartbeat / 10
	for pause := shortest / 2; err != nil; err = send() {
		// A TCP connect that fails is cheap. A node that accepts and then closes costs a TLS handshake each time.
		if _, system := errors.AsType[syscall.Errno](err); system && errors.Is(err, errDial) {
			pause = shortest
		} else {
			pause = min(2*pause, i.o.Timeouts.Heartbeat/2)
		}
		select {
		case <-time.After(pause):
		case <-i.layer.closed:
			return err
		}
		if !i.leads() || i.raft.CurrentTerm() != term || !slices.ContainsFunc(i.servers(), func(s server) bool { return s.id == to }) {
			return err
		}
	}
	wake(i.lagging) // the request is as old as the outage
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
		if i.leads() {
			// If this fails, leadership is changing, and the next leader starts replication itself.
			_ = i.futures.of(ctx, func() error { return i.raft.Barrier(i.o.Timeouts.Write).Error() })
		}
	}
}
