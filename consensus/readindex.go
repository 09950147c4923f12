package consensus

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/consensus/state"
)

// readIndex implements commitEngine. The leader's applied index covers every acknowledged write, because it has applied
// its own writes and all entries of earlier terms. No newer leader existed at the time of the call if a quorum accepts
// heartbeats that were sent after it.
//
// VerifyLeader alone does not prove that: hashicorp/raft 1.7.3 also counts non-voters, and responses to requests that were
// sent before the call. A former leader finds such responses when it resumes after a pause.
func (i *raftInstance) readIndex(ctx context.Context) (uint64, error) {
	term := i.lastCaughtUpLeaderTerm.Load()
	index := i.fsm.state().Index()
	sentBefore := i.heartbeats.lastSent.Load()
	for i.raft.CurrentTerm() == term {
		if err := i.verifyLeader(ctx); err != nil {
			return 0, fmt.Errorf("%w: %w", errNoLeader, err)
		}
		if i.heartbeats.quorumAcceptedAfter(sentBefore, i.voters(), i.opts.ID) && i.raft.CurrentTerm() == term {
			return index, nil
		}
	}
	return 0, errNoLeader
}

// maxPendingVerifyLeader limits concurrent VerifyLeader calls. hashicorp/raft can buffer 64 results that nothing reads,
// which happens at shutdown; with more it would block forever.
const maxPendingVerifyLeader = 32

// verifyLeader triggers heartbeats and waits for responses. It fails if this node is not the leader.
func (i *raftInstance) verifyLeader(ctx context.Context) error {
	select {
	case i.verifyLeaderSem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	return i.futures.wait(ctx, func() error {
		defer func() { <-i.verifyLeaderSem }()
		return i.raft.VerifyLeader().Error()
	})
}

// heartbeatTracker numbers the heartbeats to voters and records the last one that each accepted. The zero value is ready
// to use.
type heartbeatTracker struct {
	lastSent atomic.Uint64 // incremented before each heartbeat is sent

	mu       sync.Mutex
	accepted map[state.NodeID]uint64
}

func (h *heartbeatTracker) recordAccepted(voter state.NodeID, seq uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.accepted == nil {
		h.accepted = map[state.NodeID]uint64{}
	}
	h.accepted[voter] = seq
}

// quorumAcceptedAfter reports whether a majority of voters, counting self, accepted a heartbeat numbered above seq.
func (h *heartbeatTracker) quorumAcceptedAfter(seq uint64, voters []state.NodeID, self state.NodeID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	count := 0
	for _, id := range voters {
		if id == self || h.accepted[id] > seq {
			count++
		}
	}
	return 2*count > len(voters)
}
