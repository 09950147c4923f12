package consensus

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/retry"
)

// A write made on a follower completes only when that follower learns the new commit index. hashicorp/raft sends the
// index only with the next entry or after CommitTimeout, so weir sends it at once in an empty AppendEntries request,
// which needs no disk I/O. Such a write then takes 8 ms instead of 87. The simpler alternative, a CommitTimeout of 50
// ms, makes every write wait for that timeout.

// commitNotifierIdleTimeout is how long the goroutine for a follower waits for the next commit. The follower may have left meanwhile.
const commitNotifierIdleTimeout = 3 * time.Second

// commitNotifier sends new Raft commit indexes to followers without delay, using one goroutine per follower while there are commits.
type commitNotifier struct {
	mu              sync.Mutex
	followerWakeups map[raftServer]chan struct{}
	stopped         chan struct{} // closed by stop
	wg              sync.WaitGroup
}

func newCommitNotifier() *commitNotifier {
	return &commitNotifier{followerWakeups: map[raftServer]chan struct{}{}, stopped: make(chan struct{})}
}

// stop ends the goroutines and waits for them. The Raft connections to the followers must already be closed.
func (n *commitNotifier) stop() {
	n.mu.Lock()
	close(n.stopped)
	n.mu.Unlock()
	n.wg.Wait()
}

// removeIfIdle forgets a follower unless it has a pending wakeup, and reports whether it did.
func (n *commitNotifier) removeIfIdle(follower raftServer) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.followerWakeups[follower]) > 0 {
		return false
	}
	delete(n.followerWakeups, follower)
	return true
}

// notifyCommit sends the commit index to followers immediately.
func (i *raftInstance) notifyCommit(followers []raftServer) {
	s := i.commitNotifier
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.stopped:
		return
	default:
	}
	for _, to := range followers {
		if to.id == i.opts.ID {
			continue
		}
		wakeup := s.followerWakeups[to]
		if wakeup == nil {
			wakeup = make(chan struct{}, 1)
			s.followerWakeups[to] = wakeup
			loop := func() { i.commitNotifyLoop(to, wakeup) }
			s.wg.Go(func() { i.opts.Tasks.Loop(s.stopped, "Raft commit notification", loop) })
		}
		signalNonBlocking(wakeup)
	}
}

// followersAwaiting returns the followers that must learn at once that entry is committed. In a large cluster, most can wait for the
// next entry to learn that a node has started, so that 100 starts do not cost 10,000 notifications.
func (i *raftInstance) followersAwaiting(entry []byte) []raftServer {
	servers := i.servers()
	if len(servers) <= maxUnpacedServers {
		return servers
	}
	cmd, _ := i.opts.decodeCommand(entry) // it has just been applied
	join, isJoin := cmd.Change.(*state.JoinNode)
	return slices.DeleteFunc(servers, func(s raftServer) bool { return isJoin && !s.voter && s.id != join.ID })
}

// commitNotifyLoop sends one follower the commit index on each wakeup. If the follower lacks the entries, it retries
// with backoff until the delay reaches CommitTimeout, when hashicorp/raft sends the index anyway.
func (i *raftInstance) commitNotifyLoop(to raftServer, wakeup <-chan struct{}) {
	backoff := retry.Backoff{Max: i.opts.Timeouts.Heartbeat}
	var retryDue <-chan time.Time
	var delay time.Duration
	idle := time.NewTimer(commitNotifierIdleTimeout)
	defer idle.Stop()
	for {
		idle.Reset(commitNotifierIdleTimeout)
		select {
		case <-wakeup:
			delay = time.Millisecond * time.Duration(1+i.numServers()/maxVoters/2) // entries take longer to reach more followers
		case <-retryDue:
		case <-idle.C:
			if retryDue == nil && i.commitNotifier.removeIfIdle(to) {
				return
			}
			continue
		case <-i.commitNotifier.stopped:
			return
		}
		retryDue = nil
		if i.sendCommitIndex(to) && delay < backoff.Max {
			retryDue = time.After(delay)
			delay = backoff.Next(delay)
		}
	}
}

// sendCommitIndex sends a follower the commit index if this node is the leader. It reports whether the follower still
// lacks committed entries.
func (i *raftInstance) sendCommitIndex(to raftServer) (behind bool) {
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
func (i *raftInstance) sendEmptyAppend(to raftServer, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	id := raft.ServerID(to.id)
	addr := raft.ServerAddress(to.addr)
	if t, ok := i.trans.(*transport); ok {
		return t.retryOnStaleConn(func() error { return t.NetworkTransport.AppendEntries(id, dialTarget(id, addr), req, resp) })
	}
	return i.trans.AppendEntries(id, addr, req, resp)
}

// commitIndexRequest returns an empty AppendEntries request that carries the commit index, or nil if this node is not
// the leader or has not yet committed an entry in its term.
//
// The request is safe, because hashicorp/raft could send the same one: once an entry of the current term is committed,
// the last committed entry has that term too. A follower with a different entry at that index rejects the request, and
// one with a matching entry commits nothing beyond it.
func (i *raftInstance) commitIndexRequest() *raft.AppendEntriesRequest {
	term := i.lastCaughtUpLeaderTerm.Load()
	index := i.raft.CommitIndex()
	if term == 0 || !i.isLeader() || i.raft.CurrentTerm() != term {
		return nil
	}
	return &raft.AppendEntriesRequest{RPCHeader: i.rpcHeader(), Term: term, PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index}
}

// rpcHeader returns the header that identifies this node as the sender.
func (i *raftInstance) rpcHeader() raft.RPCHeader {
	id := raft.ServerID(i.opts.ID)
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: i.trans.EncodePeer(id, i.trans.LocalAddr())}
}
