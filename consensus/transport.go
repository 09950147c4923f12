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

// pooled is how many connections to one node wait for use after they were used
// once.
const pooled = 3

// transport is that of the library, to nodes that may have moved, and over connections
// of which one may have ended while it waited. That shows only when it is used, and a
// vote that is lost so would cost a second election.
type transport struct {
	*raft.NetworkTransport
	patience time.Duration // what takes longer is not tried again
	instance atomic.Pointer[instance]
}

// transport returns what carries the log.
func (o *Options) transport(layer *streamLayer, words *raftLogger) raft.Transport {
	if layer == nil {
		_, t := raft.NewInmemTransport(raft.ServerAddress(o.address()))
		return t
	}
	return &transport{NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: layer, MaxPool: pooled, Timeout: max(10*o.Timeouts.Heartbeat, time.Second), Logger: words.logger(), MsgpackUseNewTimeFormat: true,
	}), patience: o.Timeouts.Heartbeat / 10}
}

func closeTransport(t raft.Transport) error {
	if c, ok := t.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}

// errDial is the error of a request for which no connection could be opened.
var errDial = errors.New("no connection")

// again sends what may be sent twice, until no connection is left that waited.
func (t *transport) again(send func() error) (err error) {
	began := time.Now()
	for range pooled + 1 {
		if err = send(); err == nil || errors.Is(err, errDial) || time.Since(began) > t.patience {
			break
		}
	}
	return err
}

// RequestVote is that of raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestVoteRequest, a *raft.RequestVoteResponse) error {
	return t.again(func() error { return t.NetworkTransport.RequestVote(id, placeOf(id, to), q, a) })
}

// RequestPreVote is that of raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, a *raft.RequestPreVoteResponse) error {
	return t.again(func() error { return t.NetworkTransport.RequestPreVote(id, placeOf(id, to), q, a) })
}

// AppendEntries is that of raft.Transport.
func (t *transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
	send := func() error { return t.NetworkTransport.AppendEntries(id, placeOf(id, to), q, a) }
	if heartbeat := len(q.Entries) == 0 && q.PrevLogEntry == 0 && q.LeaderCommitIndex == 0; heartbeat { // as the library knows them
		return t.assure(NodeID(id), a, send)
	}
	err := t.again(send)
	if i := t.instance.Load(); err != nil && i != nil {
		return i.retryAppend(NodeID(id), q.Term, err, func() error { return t.again(send) })
	}
	return err
}

// assure sends a heartbeat. A node without a vote only wants to know that there is still a leader, and the library would send it
// as many as the voters: it gets some in place of each, with pauses, or only the last where it waits long, and all such nodes at
// one moment, since most of the cost is to wake for each.
func (t *transport) assure(id NodeID, a *raft.AppendEntriesResponse, send func() error) error {
	i := t.instance.Load()
	if i == nil {
		return t.again(send)
	}
	for left := 4; ; left-- {
		voters, pause := i.voters(), 7*i.o.Timeouts.Heartbeat/10
		if slices.Contains(voters, id) {
			return t.again(send)
		}
		if len(voters) < maxVoters { // the lease may hang on the node as soon as it votes: the library is to hear of it within that
			pause, left = 4*i.o.Timeouts.Heartbeat/10, 0
		}
		select {
		case <-time.After(pause - time.Duration(time.Now().UnixNano())%pause):
		case <-i.layer.closed:
		}
		if left > 0 && i.leads() && i.waitsLong(id, voters) {
			continue
		}
		if err := t.again(send); left == 0 || err != nil || !a.Success || !i.leads() {
			return err
		}
	}
}

// AppendEntriesPipeline is that of raft.Transport.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	under, err := t.NetworkTransport.AppendEntriesPipeline(id, placeOf(id, to))
	if err != nil {
		return nil, err
	}
	p := &pipeline{AppendPipeline: under, trans: t, to: NodeID(id), answers: make(chan raft.AppendFuture), closed: make(chan struct{})}
	go p.pass()
	return p, nil
}

// pipeline is one of the library that ends with the first refusal. The library takes no answer after that, but may send one
// more request, which would wait for ever until the answer before it is taken (hashicorp/raft issue 612): the follower
// would get heartbeats and no entries, and this instance of Raft would never end.
type pipeline struct {
	raft.AppendPipeline
	trans   *transport
	to      NodeID
	told    uint64 // up to where the log is agreed on, as it was sent last
	sent    time.Time
	answers chan raft.AppendFuture
	once    sync.Once
	closed  chan struct{}
}

// AppendEntries is that of raft.AppendPipeline. When the leader repeats itself to a node without a vote, which has its
// heartbeats, that is left out most times: it only shows whether the connection still works. Nobody waits for an answer.
func (p *pipeline) AppendEntries(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	i := p.trans.instance.Load()
	if len(q.Entries) == 0 && q.LeaderCommitIndex == p.told && i != nil && time.Since(p.sent) < 5*i.o.Timeouts.Heartbeat && !i.votes(p.to) {
		return nil, nil
	}
	p.told, p.sent = q.LeaderCommitIndex, time.Now()
	if n := len(q.Entries); n == maxAppendEntries && i != nil && q.Entries[n-1].Index < i.raft.LastIndex() {
		wake(i.lagging) // a pipeline sends one batch for each new entry
	}
	return p.AppendPipeline.AppendEntries(q, a)
}

// Consumer is that of raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close is that of raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	if i := p.trans.instance.Load(); i != nil {
		wake(i.lagging) // what the pipeline has lost is sent again only with the next entry
	}
	return p.AppendPipeline.Close()
}

// pass hands on answers up to the first refusal.
func (p *pipeline) pass() {
	for refused := false; !refused; {
		select {
		case answer := <-p.AppendPipeline.Consumer():
			refused = !answer.Response().Success || answer.Response().Term > answer.Request().Term
			select {
			case p.answers <- answer:
			case <-p.closed:
				return
			}
		case <-p.closed:
			return
		}
	}
	_ = p.Close() // never an error
}

// InstallSnapshot is that of raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, q *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, placeOf(id, to), q, a, data)
}

// TimeoutNow is that of raft.Transport.
func (t *transport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, q *raft.TimeoutNowRequest, a *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, placeOf(id, to), q, a)
}
