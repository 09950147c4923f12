package consensus

import (
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// maxIdleConns is the number of idle connections pooled for each node.
const maxIdleConns = 3

// transport wraps raft.NetworkTransport to handle nodes that have moved, and stale pooled connections. A stale
// connection is detected only on use, and a vote request lost that way would cost a second election.
type transport struct {
	*raft.NetworkTransport
	retryWindow time.Duration // a request that takes longer is not retried
	instance    atomic.Pointer[instance]
}

// transport returns the Raft transport.
func (o *Options) transport(layer *streamLayer, raftLog *raftLogger) raft.Transport {
	if layer == nil {
		_, t := raft.NewInmemTransport(raft.ServerAddress(o.address()))
		return t
	}
	return &transport{NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: layer, MaxPool: maxIdleConns, Timeout: max(10*o.Timeouts.Heartbeat, time.Second), Logger: raftLog.logger(), MsgpackUseNewTimeFormat: true,
	}), retryWindow: o.Timeouts.Heartbeat / 10}
}

func closeTransport(t raft.Transport) error {
	if c, ok := t.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}

// errDial marks a request that failed because no connection could be opened.
var errDial = errors.New("no connection")

// retryStale sends an idempotent request, and retries it until all pooled connections have been tried.
func (t *transport) retryStale(send func() error) (err error) {
	began := time.Now()
	for range maxIdleConns + 1 {
		if err = send(); err == nil || errors.Is(err, errDial) || time.Since(began) > t.retryWindow {
			break
		}
	}
	return err
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.retryStale(func() error { return t.NetworkTransport.RequestVote(id, dialTarget(id, to), req, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.retryStale(func() error { return t.NetworkTransport.RequestPreVote(id, dialTarget(id, to), req, resp) })
}

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	send := func() error { return t.NetworkTransport.AppendEntries(id, dialTarget(id, to), req, resp) }
	if heartbeat := len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0; heartbeat { // the same test as in hashicorp/raft
		return t.sendHeartbeat(NodeID(id), resp, send)
	}
	err := t.retryStale(send)
	if i := t.instance.Load(); err != nil && i != nil {
		return i.retryAppend(NodeID(id), req.Term, err, func() error { return t.retryStale(send) })
	}
	return err
}

// sendHeartbeat sends a heartbeat, throttled for non-voters, which only need to know that a leader exists. For them,
// one call sends several widely spaced heartbeats, or only the last one if the node has a long timeout. Sends are
// aligned across non-voters, because waking up is most of the cost.
func (t *transport) sendHeartbeat(id NodeID, resp *raft.AppendEntriesResponse, send func() error) error {
	i := t.instance.Load()
	if i == nil {
		return t.retryStale(send)
	}
	for left := 4; ; left-- {
		voters, delay := i.voters(), 7*i.o.Timeouts.Heartbeat/10
		if slices.Contains(voters, id) {
			return t.retryStale(send)
		}
		if len(voters) < maxVoters { // once promoted, the node may be needed for the lease: return within it
			delay, left = 4*i.o.Timeouts.Heartbeat/10, 0
		}
		select {
		case <-time.After(delay - time.Duration(time.Now().UnixNano())%delay):
		case <-i.layer.closed:
		}
		if left > 0 && i.isLeader() && i.hasLongTimeout(id, voters) {
			continue
		}
		if err := t.retryStale(send); left == 0 || err != nil || !resp.Success || !i.isLeader() {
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
	p := &pipeline{AppendPipeline: inner, trans: t, to: NodeID(id), responses: make(chan raft.AppendFuture), closed: make(chan struct{})}
	go p.forwardResponses()
	return p, nil
}

// pipeline wraps a raft.AppendPipeline and closes it on the first rejection. hashicorp/raft stops reading responses
// after a rejection but may send one more request, which then blocks forever (hashicorp/raft issue 612). The follower
// would get heartbeats but no entries, and the instance could never shut down.
type pipeline struct {
	raft.AppendPipeline
	trans           *transport
	to              NodeID
	lastCommitIndex uint64 // the commit index last sent
	lastSent        time.Time
	responses       chan raft.AppendFuture
	once            sync.Once
	closed          chan struct{}
}

// AppendEntries implements raft.AppendPipeline. It drops most empty, repeated requests to non-voters: they get
// heartbeats anyway, so such a request only tests the connection. No caller waits for the response.
func (p *pipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	i := p.trans.instance.Load()
	if len(req.Entries) == 0 && req.LeaderCommitIndex == p.lastCommitIndex && i != nil && time.Since(p.lastSent) < 5*i.o.Timeouts.Heartbeat && !i.isVoter(p.to) {
		return nil, nil
	}
	p.lastCommitIndex, p.lastSent = req.LeaderCommitIndex, time.Now()
	if n := len(req.Entries); n == maxAppendEntries && i != nil && req.Entries[n-1].Index < i.raft.LastIndex() {
		wake(i.lagging) // a pipeline sends one batch for each new entry
	}
	return p.AppendPipeline.AppendEntries(req, resp)
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	if i := p.trans.instance.Load(); i != nil {
		wake(i.lagging) // entries lost with the pipeline are resent only with the next entry
	}
	return p.AppendPipeline.Close()
}

// forwardResponses forwards responses up to the first rejection, then closes the pipeline.
func (p *pipeline) forwardResponses() {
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
	_ = p.Close() // always nil
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, dialTarget(id, to), req, resp, data)
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, dialTarget(id, to), req, resp)
}
