package consensus

import (
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/internal/task"
)

// maxIdleConns is the number of idle connections pooled for each node.
const maxIdleConns = 3

// transport wraps raft.NetworkTransport to handle nodes whose address has changed, and stale pooled connections. A
// stale connection is detected only on use, and a vote request lost that way would cost a second election.
type transport struct {
	*raft.NetworkTransport
	tasks                *task.Supervisor
	staleConnRetryWindow time.Duration // a request that fails after this long is not retried
	raftInstance         atomic.Pointer[raftInstance]
	hasObsoleteConns     sustained.Condition // used only by maintenanceLoop
}

// newTransport returns the Raft transport.
func (o *Options) newTransport(layer *streamLayer) raft.Transport {
	if layer == nil {
		_, t := raft.NewInmemTransport(raft.ServerAddress(o.raftServerAddr()))
		return t
	}
	return &transport{NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: layer, MaxPool: maxIdleConns, Timeout: max(10*o.Timeouts.Heartbeat, time.Second), Logger: newRaftLogger(o.Log), MsgpackUseNewTimeFormat: true,
	}), tasks: o.Tasks, staleConnRetryWindow: o.Timeouts.Heartbeat / 10}
}

func closeTransport(t raft.Transport) error {
	if c, ok := t.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}

// errDial marks a request that failed because no connection could be opened.
var errDial = errors.New("cannot connect to node")

// retryOnStaleConn sends an idempotent request. After a quick failure, which suggests a stale pooled connection, it
// retries until all pooled connections have been tried.
func (t *transport) retryOnStaleConn(send func() error) (err error) {
	began := time.Now()
	for range maxIdleConns + 1 {
		err = send()
		if err == nil || errors.Is(err, errDial) || time.Since(began) > t.staleConnRetryWindow {
			break
		}
	}
	return err
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.retryOnStaleConn(func() error { return t.NetworkTransport.RequestVote(id, dialTarget(id, to), req, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.retryOnStaleConn(func() error { return t.NetworkTransport.RequestPreVote(id, dialTarget(id, to), req, resp) })
}

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return t.tasks.Run("Raft replication", func() error { return t.appendEntries(id, to, req, resp) })
}

func (t *transport) appendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	send := func() error { return t.NetworkTransport.AppendEntries(id, dialTarget(id, to), req, resp) }
	// The same test that hashicorp/raft uses to recognize a heartbeat.
	if heartbeat := len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0; heartbeat {
		return t.sendHeartbeat(state.NodeID(id), resp, send)
	}
	err := t.retryOnStaleConn(send)
	if i := t.raftInstance.Load(); err != nil && i != nil {
		return i.retryAppend(state.NodeID(id), req.Term, err, func() error { return t.retryOnStaleConn(send) })
	}
	return err
}

// sendHeartbeat sends a heartbeat, throttled for non-voters, which only need to know that a leader exists. For a
// non-voter, one call blocks and sends several widely spaced heartbeats, or only one if that node has a long heartbeat
// timeout. Heartbeats to all non-voters are sent at the same instants, because waking the leader's process is most of
// the cost.
func (t *transport) sendHeartbeat(id state.NodeID, resp *raft.AppendEntriesResponse, send func() error) error {
	i := t.raftInstance.Load()
	if i == nil {
		return t.retryOnStaleConn(send)
	}
	for left := 4; ; left-- {
		voters := i.voters()
		delay := 7 * i.opts.Timeouts.Heartbeat / 10
		if slices.Contains(voters, id) {
			seq := i.heartbeats.lastSent.Add(1)
			err := t.retryOnStaleConn(send)
			if err == nil && resp.Success {
				i.heartbeats.recordAccepted(id, seq)
			}
			return err
		}
		// With too few voters, this non-voter may soon be promoted and count toward the leader lease, so send
		// heartbeats more often than the lease timeout.
		if len(voters) < maxVoters {
			delay = 4 * i.opts.Timeouts.Heartbeat / 10
			left = 0
		}
		select {
		case <-time.After(delay - time.Duration(time.Now().UnixNano())%delay):
		case <-i.streamLayer.closed:
		}
		if left > 0 && i.isLeader() && i.usesLongHeartbeatTimeout(id, voters) {
			continue
		}
		if err := t.retryOnStaleConn(send); left == 0 || err != nil || !resp.Success || !i.isLeader() {
			return err
		}
	}
}

// AppendEntriesPipeline implements raft.Transport.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, dialTarget(id, to))
	if err != nil {
		return nil, err
	}
	p := &appendPipeline{AppendPipeline: inner, trans: t, followerID: state.NodeID(id), responses: make(chan raft.AppendFuture), closed: make(chan struct{})}
	go t.tasks.Do("Raft replication", p.forwardResponses)
	return p, nil
}

// appendPipeline wraps a raft.AppendPipeline and closes it on the first rejection. hashicorp/raft stops reading responses
// after a rejection but may send one more request, which then blocks forever (hashicorp/raft issue 612). The follower
// would get heartbeats but no entries, and the instance could never shut down.
type appendPipeline struct {
	raft.AppendPipeline
	trans           *transport
	followerID      state.NodeID
	lastCommitIndex uint64 // the commit index last sent
	lastSent        time.Time
	responses       chan raft.AppendFuture
	closeOnce       sync.Once
	closed          chan struct{}
}

// AppendEntries implements raft.AppendPipeline. It drops most empty, repeated requests to non-voters: they get
// heartbeats anyway, so such a request only tests the connection. No caller waits for the response.
func (p *appendPipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	i := p.trans.raftInstance.Load()
	if len(req.Entries) == 0 && req.LeaderCommitIndex == p.lastCommitIndex && i != nil &&
		time.Since(p.lastSent) < 5*i.opts.Timeouts.Heartbeat && !i.isVoter(p.followerID) {
		return nil, nil
	}
	p.lastCommitIndex = req.LeaderCommitIndex
	p.lastSent = time.Now()
	if n := len(req.Entries); n == maxAppendEntries && i != nil && req.Entries[n-1].Index < i.raft.LastIndex() {
		signalNonBlocking(i.followerLagging) // trigger the next batch: hashicorp/raft otherwise sends one only when a new entry is appended
	}
	future, err := p.AppendPipeline.AppendEntries(req, resp)
	if err == nil && i != nil && slices.ContainsFunc(req.Entries, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration }) {
		p.pauseAfterMembershipChange(i)
	}
	return future, err
}

const (
	// maxUnpacedServers is the size of the largest cluster in which every follower learns of each new member at once.
	maxUnpacedServers = 16
	// membershipPausePerServer is multiplied by the size of the cluster.
	membershipPausePerServer = 10 * time.Millisecond
)

// pauseAfterMembershipChange delays the next request to a non-voter of a large cluster. Nodes tend to join together, and one at a time; the
// follower then writes many of their entries to disk at once.
func (p *appendPipeline) pauseAfterMembershipChange(i *raftInstance) {
	size := i.numServers()
	if size <= maxUnpacedServers || i.isVoter(p.followerID) {
		return
	}
	select {
	case <-time.After(membershipPausePerServer * time.Duration(size)):
	case <-i.streamLayer.closed:
	}
}

// Consumer implements raft.AppendPipeline.
func (p *appendPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline.
func (p *appendPipeline) Close() error {
	p.closeOnce.Do(func() { close(p.closed) })
	if i := p.trans.raftInstance.Load(); i != nil {
		// Trigger replication: entries in flight on the closed pipeline would otherwise be resent only after the next append.
		signalNonBlocking(i.followerLagging)
	}
	return p.AppendPipeline.Close()
}

// forwardResponses forwards responses up to the first rejection, then closes the pipeline.
func (p *appendPipeline) forwardResponses() {
	defer p.Close()
	for rejected := false; !rejected; {
		select {
		case future := <-p.AppendPipeline.Consumer():
			rejected = !future.Response().Success || future.Response().Term > future.Request().Term
			select {
			case p.responses <- future:
			case <-p.closed:
				return
			}
		case <-p.closed:
			return
		}
	}
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	return t.NetworkTransport.InstallSnapshot(id, dialTarget(id, to), req, resp, data)
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, dialTarget(id, to), req, resp)
}
