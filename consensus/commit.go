package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft sends followers the commit index only with the next entry or after CommitTimeout, and a write on a
// follower waits for it. An empty AppendEntries request delivers it immediately and without disk I/O: a write on a
// follower takes 8 ms instead of 87. The simpler alternative, a CommitTimeout of 50 ms, makes every write wait for that
// timeout.

// commitNotifier runs one goroutine for each follower that has been sent a commit index.
type commitNotifier struct {
	mu      sync.Mutex
	wakeups map[NodeID]chan struct{}
	stopped chan struct{} // closed by stop
	wg      sync.WaitGroup
}

func newCommitNotifier() *commitNotifier {
	return &commitNotifier{wakeups: map[NodeID]chan struct{}{}, stopped: make(chan struct{})}
}

// stop ends the goroutines and waits for them. The connections must already be closed.
func (s *commitNotifier) stop() {
	s.mu.Lock()
	close(s.stopped)
	s.mu.Unlock()
	s.wg.Wait()
}

// notifyCommit sends the commit index to all followers immediately.
func (i *instance) notifyCommit() {
	servers, s := i.servers(), i.commitNotifier
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.stopped:
		return
	default:
	}
	for _, to := range servers {
		if to.id == i.o.ID {
			continue
		}
		wakeup := s.wakeups[to.id]
		if wakeup == nil {
			wakeup = make(chan struct{}, 1)
			s.wakeups[to.id] = wakeup
			s.wg.Go(func() { i.commitNotifyLoop(to, wakeup) })
		}
		wake(wakeup)
	}
}

// commitNotifyLoop sends one follower the commit index on each wakeup. If the follower lacks the entries, it retries
// with backoff until the delay reaches CommitTimeout, when hashicorp/raft sends the index anyway.
func (i *instance) commitNotifyLoop(to server, wakeup <-chan struct{}) {
	const minDelay = time.Millisecond
	var retry <-chan time.Time
	for delay := minDelay; ; {
		select {
		case <-wakeup:
			delay = minDelay
		case <-retry:
		case <-i.commitNotifier.stopped:
			return
		}
		retry = nil
		if i.sendCommitIndex(to) && delay < i.o.commitTimeout() {
			retry = time.After(delay)
			delay *= 2
		}
	}
}

// sendCommitIndex sends a follower the commit index if this node is the leader. It reports whether the follower still
// lacks committed entries.
func (i *instance) sendCommitIndex(to server) (behind bool) {
	req := i.commitIndexRequest()
	if req == nil {
		return false
	}
	var resp raft.AppendEntriesResponse
	err := i.sendEmptyAppend(to, req, &resp)
	return err == nil && !resp.Success && resp.Term == req.Term
}

// sendEmptyAppend sends an AppendEntries request without entries. Unlike replication, it does not wait for an
// unreachable follower.
func (i *instance) sendEmptyAppend(to server, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	id, addr := raft.ServerID(to.id), raft.ServerAddress(to.addr)
	if t, ok := i.trans.(*transport); ok {
		return t.retryStale(func() error { return t.NetworkTransport.AppendEntries(id, dialTarget(id, addr), req, resp) })
	}
	return i.trans.AppendEntries(id, addr, req, resp)
}

// commitIndexRequest returns an empty AppendEntries request that carries the commit index, or nil if this node is not
// the leader or has not yet committed an entry in its term.
//
// hashicorp/raft could send the same request: once an entry of the current term is committed, the last committed entry
// has that term too. A follower with a different entry at that index rejects the request, and one with a matching entry
// commits nothing beyond it.
func (i *instance) commitIndexRequest() *raft.AppendEntriesRequest {
	term := i.readyTerm.Load()
	index := i.raft.CommitIndex()
	if term == 0 || !i.isLeader() || i.raft.CurrentTerm() != term {
		return nil
	}
	return &raft.AppendEntriesRequest{RPCHeader: i.rpcHeader(), Term: term, PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index}
}

// rpcHeader returns the header that identifies this node as the sender.
func (i *instance) rpcHeader() raft.RPCHeader {
	id := raft.ServerID(i.o.ID)
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: i.trans.EncodePeer(id, i.trans.LocalAddr())}
}
