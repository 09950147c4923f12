package consensus

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// plainLayer is a raft.StreamLayer over a listener. Each accepted connection is
// also sent to conns.
type plainLayer struct {
	net.Listener
	conns chan net.Conn
}

func (l *plainLayer) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.conns <- c
	}
	return c, err
}

func (l *plainLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	_, addr := splitDialTarget(to)
	return net.DialTimeout("tcp", addr, timeout)
}

// newPlainTransport returns a transport that grants every vote and rejects all entries.
func newPlainTransport(t *testing.T) (*transport, *plainLayer) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	layer := &plainLayer{l, make(chan net.Conn, 16)}
	under := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: layer, MaxPool: maxIdleConns, Timeout: 20 * time.Second, Logger: (&raftLogger{slog.New(slog.DiscardHandler)}).logger()})
	t.Cleanup(func() { under.Close() })
	go func() {
		for rpc := range under.Consumer() {
			if _, entries := rpc.Command.(*raft.AppendEntriesRequest); entries {
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
				continue
			}
			rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
		}
	}()
	return &transport{NetworkTransport: under, retryWindow: 20 * time.Second}, layer
}

// A request on a stale pooled connection is retried on another.
func TestTransportRetriesStaleConnection(t *testing.T) {
	t.Parallel()
	a, _ := newPlainTransport(t)
	_, layer := newPlainTransport(t)
	to := raft.ServerAddress(layer.Addr().String())
	for range 3 {
		var answer raft.RequestVoteResponse
		if err := a.RequestVote("b", to, &raft.RequestVoteRequest{Term: 1}, &answer); err != nil || !answer.Granted {
			t.Fatalf("%+v, %v", answer, err)
		}
		(<-layer.conns).Close() // the connection that is now idle
	}
}

// Retries are limited by the pool size and by the retry window.
func TestTransportRetryIsBounded(t *testing.T) {
	t.Parallel()
	ended := errors.New("ended")
	for what, c := range map[string]struct {
		err     error
		timeout time.Duration
		want    int
	}{
		"at once":       {ended, time.Hour, maxIdleConns + 1},
		"late":          {ended, -1, 1},
		"nobody there":  {errDial, time.Hour, 1},
		"what succeeds": {nil, time.Hour, 1},
	} {
		tries := 0
		err := (&transport{retryWindow: c.timeout}).retryStale(func() error { tries++; return c.err })
		if !errors.Is(err, c.err) || tries != c.want {
			t.Errorf("%s: %d tries, %v", what, tries, err)
		}
	}
}

// Sending after a rejection, when responses are no longer read, fails instead of blocking forever.
func TestPipelineClosesOnRejection(t *testing.T) {
	t.Parallel()
	a, _ := newPlainTransport(t)
	_, layer := newPlainTransport(t)
	p, err := a.AppendEntriesPipeline("b", raft.ServerAddress(layer.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for err == nil {
			_, err = p.AppendEntries(&raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{})
		}
	}()
	if answer := <-p.Consumer(); answer.Response().Success {
		t.Error("not refused")
	}
	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Error("it waits for ever")
	}
	p.Close()
}

// withNonVoter starts a cluster with one non-voter in fake time, and calls check with the leader and each other server.
// The nodes support commands up to level.
func withNonVoter(t *testing.T, nodes int, level uint16, check func(t *testing.T, i *instance, s server)) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		for range nodes {
			o := &w.add("", nodes).o
			o.kinds = slices.DeleteFunc(kinds(), func(k kind) bool { return k.level > level })
		}
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		leader, _ := w.leader()
		w.eventually("one has no vote", func() bool { return len(leader.up().Status().NonVoters) == 1 })
		e, _ := leader.up().engine()
		i := e.(*instance)
		for _, s := range i.servers() {
			if s.id != leader.o.ID {
				check(t, i, s)
			}
		}
	})
}

// Voters get every heartbeat. Non-voters get fewer, but always before their timeout. If a non-voter may soon be needed
// for the lease, each call returns within the lease timeout.
func TestNonVoterHeartbeatsAreThrottled(t *testing.T) {
	for _, c := range []struct {
		nodes, want int
		level       uint16
		pause       time.Duration // in tenths of Timeouts.Heartbeat
	}{{4, 1, Level, 4}, {6, 5, levelFirst, 7}, {6, 1, Level, 35}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			withNonVoter(t, c.nodes, c.level, func(t *testing.T, i *instance, s server) {
				sent := []time.Time{time.Now()}
				err := i.trans.(*transport).sendHeartbeat(s.id, &raft.AppendEntriesResponse{Success: true}, func() error {
					sent = append(sent, time.Now())
					return nil
				})
				if times := len(sent) - 1; err != nil || s.voter && times != 1 || !s.voter && times != c.want {
					t.Fatalf("one that votes (%t) is assured %d times: %v", s.voter, times, err)
				}
				for n := range sent[1:] {
					delay := sent[n+1].Sub(sent[n])
					if s.voter != (delay == 0) || delay > i.o.Timeouts.Heartbeat*c.pause/10 {
						t.Errorf("one that votes (%t) is assured after %s", s.voter, delay)
					}
				}
			})
		})
	}
}

// A non-voter keeps knowing the leader although it gets few heartbeats.
func TestNonVoterKnowsLeader(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, maxVoters+1, inMemory)
		for began := time.Now(); time.Since(began) < time.Minute; <-time.After(100 * time.Millisecond) {
			for _, node := range w.all() {
				if id, _ := node.up().Leader(); id == "" {
					t.Fatalf("node %s knows no leader after %s", node.o.Name, time.Since(began))
				}
			}
		}
	})
}

// An idle leader drops most empty requests to non-voters, but still tests the connection.
func TestEmptyAppendsToNonVoterAreDropped(t *testing.T) {
	withNonVoter(t, 4, Level, func(t *testing.T, i *instance, s server) {
		sent := &countingPipeline{}
		p := &pipeline{AppendPipeline: sent, trans: i.trans.(*transport), to: s.id}
		for second := range 10 {
			for range 2 {
				entry := &raft.AppendEntriesRequest{LeaderCommitIndex: uint64(7 + second/9)}
				if _, err := p.AppendEntries(entry, nil); err != nil {
					t.Fatal(err)
				}
			}
			<-time.After(i.o.Timeouts.Heartbeat)
		}
		if s.voter != (sent.times == 20) || !s.voter && sent.times != 3 {
			t.Errorf("a node that votes (%t) is sent %d of 20 repeats", s.voter, sent.times)
		}
	})
}

// countingPipeline counts the requests sent.
type countingPipeline struct {
	raft.AppendPipeline
	times int
}

func (p *countingPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.times++
	return nil, nil
}
