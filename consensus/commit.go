package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// The library tells followers what is agreed on with the next entry, or when an idle
// leader repeats itself, and the node that was asked for a write waits until it knows. A
// message without entries says it at once, at no cost to anybody's disk: a write at a
// follower takes 8 ms instead of 87. The simple way is to have the leader repeat itself
// every 50 ms, and each write wait for that.

// commitNotices has a goroutine for each follower that was told something.
type commitNotices struct {
	mu    sync.Mutex
	news  map[NodeID]chan struct{}
	ended chan struct{} // closed when nobody is told anything any more
	work  sync.WaitGroup
}

func newCommitNotices() *commitNotices {
	return &commitNotices{news: map[NodeID]chan struct{}{}, ended: make(chan struct{})}
}

// end has nobody told any more. The connections are closed by then.
func (s *commitNotices) end() {
	s.mu.Lock()
	close(s.ended)
	s.mu.Unlock()
	s.work.Wait()
}

// notifyCommit has the followers learn at once what is agreed on.
func (i *instance) notifyCommit() {
	servers, s := i.servers(), i.commitNotices
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.ended:
		return
	default:
	}
	for _, to := range servers {
		if to.id == i.o.ID {
			continue
		}
		news := s.news[to.id]
		if news == nil {
			news = make(chan struct{}, 1)
			s.news[to.id] = news
			s.work.Go(func() { i.tell(to, news) })
		}
		wake(news)
	}
}

// tell tells one follower what is agreed on whenever there is news. One that does not
// have the entries yet is told again soon, until the library does it anyway.
func (i *instance) tell(to server, news <-chan struct{}) {
	const first = time.Millisecond
	var again <-chan time.Time
	for pause := first; ; {
		select {
		case <-news:
			pause = first
		case <-again:
		case <-i.commitNotices.ended:
			return
		}
		again = nil
		if i.tellOnce(to) && pause < i.o.commitTimeout() {
			again = time.After(pause)
			pause *= 2
		}
	}
}

// tellOnce tells a follower what is agreed on, if this node leads. It reports
// whether the follower does not have all of that yet.
func (i *instance) tellOnce(to server) (behind bool) {
	message := i.agreedOn()
	if message == nil {
		return false
	}
	var answer raft.AppendEntriesResponse
	err := i.send(to, message, &answer)
	return err == nil && !answer.Success && answer.Term == message.Term
}

// send sends a message without entries. Unlike replication it does not wait for an unreachable follower.
func (i *instance) send(to server, message *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	id, addr := raft.ServerID(to.id), raft.ServerAddress(to.addr)
	if t, ok := i.trans.(*transport); ok {
		return t.again(func() error { return t.NetworkTransport.AppendEntries(id, placeOf(id, addr), message, answer) })
	}
	return i.trans.AppendEntries(id, addr, message, answer)
}

// agreedOn returns the message of a leader that says up to which entry the log is
// agreed on, or nil if this node does not lead, or does not know it yet. It is one
// that the library could send: an entry of the leader's own term is agreed on, so
// the last one that is has this term, too. Who has another entry there refuses it,
// and who has it takes no word on those behind it.
func (i *instance) agreedOn() *raft.AppendEntriesRequest {
	term := i.ready.Load()
	index := i.raft.CommitIndex()
	if term == 0 || !i.leads() || i.raft.CurrentTerm() != term {
		return nil
	}
	return &raft.AppendEntriesRequest{RPCHeader: i.header(), Term: term, PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index}
}

// header tells from whom a message is.
func (i *instance) header() raft.RPCHeader {
	id := raft.ServerID(i.o.ID)
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: i.trans.EncodePeer(id, i.trans.LocalAddr())}
}
